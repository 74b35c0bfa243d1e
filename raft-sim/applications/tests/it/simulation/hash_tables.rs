//! The order of a hash table is no difference, unless a result depends on it.

use super::*;

type Amounts = HashMap<u64, u64>;

/// Has a hash table in each of its types.
#[derive(Default, Serialize, Deserialize)]
struct Stock {
    amounts: Amounts,
    /// A map with such keys has no JSON form.
    sizes: HashMap<(u64, u64), HashSet<u64>>,
}

impl Machine for Stock {
    type Command = Amounts;
    type Reply = HashSet<u64>;
    type Query = HashSet<u64>;
    type Answer = Amounts;

    fn apply(&mut self, _: &Applying, delivery: Amounts) -> HashSet<u64> {
        for (item, amount) in BTreeMap::from_iter(delivery) {
            *self.amounts.entry(item).or_default() += amount;
            self.sizes.entry((item, amount % 2)).or_default().insert(amount);
        }
        self.amounts.keys().copied().collect()
    }

    fn query(&self, items: HashSet<u64>) -> Amounts {
        items.into_iter().filter_map(|item| Some((item, *self.amounts.get(&item)?))).collect()
    }
}

fn stock() -> Simulation<Stock> {
    Simulation::new(Stock::default)
        .commands(prop::collection::hash_map(0..8_u64, 0..4_u64, 0..6))
        .queries(prop::collection::hash_set(0..8_u64, 0..6))
}

#[test]
fn hash_tables_in_every_type_pass() {
    stock().check(PASSING_SEEDS);
}

#[test]
#[cfg(feature = "slow-tests")]
fn a_failure_with_hash_tables_has_the_same_report_and_file_every_time() {
    let fail = || {
        let simulation = stock().invariant(|stock| stock.amounts.len() < 8);
        let text = panic_of(|| simulation.check(0..1));
        assert_has(&panic_of(|| simulation.replay(file_in(&text))), &["the invariant at"]);
        let file = std::fs::read_to_string(file_in(&text)).unwrap();
        (text, file)
    };
    assert_eq!(fail(), fail());
}

#[test]
fn a_list_in_the_order_of_a_hash_map_is_explained() {
    let text = panic_of(|| unpredictable(Cause::ListOfSet).commands(0..9_u64).check(0..2));
    assert_has(&text, &["not deterministic", "at `queue`", "different order"]);
}

#[test]
fn an_omitted_field_is_named_next_to_a_hash_map() {
    let simulation = Simulation::new(Forgetful::default).commands(Just(VISIT)).debug_state();
    assert_has(&panic_of(|| simulation.check(0..1)), &["turns `issued: 1` into `issued: 0`"]);
}

/// A set with a format of its own. If `is_listed`, snapshots hold a list in the set's order, which
/// a restore preserves.
#[derive(Default)]
struct Members {
    is_listed: bool,
    set: HashSet<u8>,
    list: Vec<u8>,
}

impl Machine for Members {
    type Command = u8;
    type Reply = ();
    type Query = ();
    type Answer = ();

    fn apply(&mut self, _: &Applying, member: u8) {
        self.set.insert(member);
        self.list = self.set.iter().copied().collect();
    }

    fn query(&self, (): ()) {}
}

impl Format for Members {
    type Capture = std::iter::Once<Bytes>;

    fn write_command(member: &u8, out: &mut Vec<u8>) -> Result<(), FormatError> {
        out.push(*member);
        Ok(())
    }

    fn read_command(from: &mut Reader<'_>) -> Result<u8, FormatError> {
        from.rest().first().copied().ok_or(FormatError::Corrupt)
    }

    fn write_reply((): &(), _: &mut Vec<u8>) -> Result<(), FormatError> {
        Ok(())
    }

    fn read_reply(_: &mut Reader<'_>) -> Result<(), FormatError> {
        Ok(())
    }

    fn capture(&self) -> Result<Self::Capture, FormatError> {
        let bytes =
            if self.is_listed { self.list.clone() } else { self.set.iter().copied().collect() };
        Ok(std::iter::once(bytes.into()))
    }

    fn restore(&mut self, _: u32, state: Bytes) -> Result<(), FormatError> {
        self.set = state.iter().copied().collect();
        self.list = state.into();
        Ok(())
    }
}

#[test]
fn an_own_format_may_write_a_hash_set_in_any_order_but_not_keep_that_order() {
    Simulation::with_format(Members::default).commands(0..9_u8).check(PASSING_SEEDS);

    let listed = Simulation::with_format(|| Members { is_listed: true, ..Members::default() })
        .commands(0..9_u8);
    assert_has(&panic_of(|| listed.check(0..2)), &["not deterministic", "`HashSet`"]);
}
