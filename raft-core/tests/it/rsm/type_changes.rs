//! The table of changes to types in `docs/build/upgrades.md`, with one test for each row.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    num::NonZeroU32,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    time::Duration,
};

use raft_core::rsm::{
    Encoding, FieldDigests, Syntax,
    serde_format::{Role, Shape},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// Defines types that have all the traits that the tests need.
macro_rules! types {
    ($($item:item)*) => {
        $(#[derive(Debug, PartialEq, Serialize, Deserialize)] $item)*
    };
}

types! {
    struct Transfer { from: u32, to: u32 }
    enum Command { Deposit(u32), Withdraw(u32) }
    #[serde(tag = "op")]
    enum Tagged { Transfer { from: u32, to: u32 } }
}

const TRANSFER: Transfer = Transfer { from: 1, to: 2 };

/// The value that new code reads in each encoding, or `None` if it rejects the stored one.
#[derive(Debug, PartialEq)]
struct Outcome<T> {
    postcard: Option<T>,
    cbor: Option<T>,
}

fn decode<Old, New>(old: &Old) -> Outcome<New>
where
    Old: Serialize + DeserializeOwned,
    New: Serialize + DeserializeOwned,
{
    let conflict = Shape::of::<Old>().conflict_with(&Shape::of::<New>());
    let reverse = Shape::of::<New>().conflict_with(&Shape::of::<Old>());
    assert_eq!(conflict.is_some(), reverse.is_some(), "both sides of a connection must agree");

    let decode = |encoding: Encoding| encoding.decode(&encoding.encode(old).unwrap()).ok();
    let cbor: Option<New> = decode(Encoding::Cbor);

    let mut bytes = Vec::new();
    Syntax::Cbor.write(Role::State, old, &mut bytes).unwrap();
    let second: Option<New> = Encoding::Cbor.decode(&bytes).ok();
    let encode = |value| Encoding::Cbor.encode(value);
    assert_eq!(encode(&second), encode(&cbor), "both forms of CBOR must agree");

    Outcome { postcard: decode(Encoding::Postcard).filter(|_| conflict.is_none()), cbor }
}

/// Like [`decode`], and checks that the digests of the fields show no change.
fn read<Old, New>(old: &Old) -> Outcome<New>
where
    Old: Serialize + DeserializeOwned,
    New: Serialize + DeserializeOwned,
{
    let outcome = decode(old);
    for new in outcome.postcard.iter().chain(&outcome.cbor) {
        assert_eq!(changed_fields(old, new), [""; 0], "a safe change must keep the values");
    }
    outcome
}

fn changed_fields(old: &impl Serialize, new: &impl Serialize) -> Vec<String> {
    let old = FieldDigests::of(old).unwrap();
    let new = FieldDigests::of(new).unwrap();
    old.changed_in(&new)
}

fn in_both<T>(value: impl Fn() -> T) -> Outcome<T> {
    Outcome { postcard: Some(value()), cbor: Some(value()) }
}

const fn in_cbor<T>(value: T) -> Outcome<T> {
    Outcome { postcard: None, cbor: Some(value) }
}

const fn in_neither<T>() -> Outcome<T> {
    Outcome { postcard: None, cbor: None }
}

#[test]
fn a_type_may_be_renamed_or_wrapped_in_a_newtype() {
    types! {
        struct Payment { from: u32, to: u32 }
        struct Wrapper(Transfer);
    }
    assert_eq!(read(&TRANSFER), in_both(|| Payment { from: 1, to: 2 }));
    assert_eq!(read(&TRANSFER), in_both(|| Wrapper(TRANSFER)));
}

#[test]
fn a_variant_may_be_appended() {
    types! { enum Longer { Deposit(u32), Withdraw(u32), Close } }
    assert_eq!(read(&Command::Withdraw(5)), in_both(|| Longer::Withdraw(5)));
    assert_eq!(read(&Longer::Withdraw(5)), in_both(|| Command::Withdraw(5)));
    assert_eq!(read(&Longer::Close), in_neither::<Command>());
}

#[test]
fn an_integer_may_be_widened_but_postcard_keeps_a_byte_apart() {
    assert_eq!(read(&70_000_u32), in_both(|| 70_000_u64));
    assert_eq!(read(&-300_i16), in_both(|| -300_i128));
    assert_eq!(read(&70_000_u32), in_neither::<u16>());
    assert_eq!(read(&5_u8), in_cbor(5_u32));
}

#[test]
fn only_cbor_allows_an_integer_to_become_signed() {
    assert_eq!(read(&99_u64), in_cbor(99_i64));
    assert_eq!(read(&-1_i64), in_neither::<u64>());
}

#[test]
fn only_cbor_allows_variants_to_be_inserted_or_reordered() {
    types! {
        enum Inserted { Deposit(u32), Refund(u32), Withdraw(u32) }
        enum Swapped { Withdraw(u32), Deposit(u32) }
    }
    assert_eq!(read(&Command::Withdraw(5)), in_cbor(Inserted::Withdraw(5)));
    assert_eq!(read(&Command::Withdraw(5)), in_cbor(Swapped::Withdraw(5)));
}

#[test]
fn only_cbor_allows_fields_to_be_reordered() {
    types! { struct Swapped { to: u32, from: u32 } }
    assert_eq!(read(&TRANSFER), in_cbor(Swapped { from: 1, to: 2 }));
}

#[test]
fn only_cbor_allows_a_field_with_a_default_to_be_added() {
    types! {
        struct Noted { from: u32, to: u32, note: Option<String> }
        struct Counted { from: u32, to: u32, #[serde(default)] fee: u32 }
    }
    assert_eq!(read(&TRANSFER), in_cbor(Noted { from: 1, to: 2, note: None }));
    assert_eq!(read(&TRANSFER), in_cbor(Counted { from: 1, to: 2, fee: 0 }));
}

/// Returns whether code with the type `Old` accepts a request that new code has written.
fn accepts<Old, New>(request: &New) -> bool
where
    Old: Serialize + DeserializeOwned,
    New: Serialize + DeserializeOwned + PartialEq + Debug,
{
    let mut bytes = Vec::new();
    Syntax::Cbor.write_request(Role::Request, request, &mut bytes).unwrap();
    Syntax::Cbor.check_command::<New>(&bytes).unwrap();
    assert_eq!(&Syntax::Cbor.read::<New>(Role::Request, &bytes).unwrap(), request);

    Syntax::Cbor.read::<Old>(Role::Request, &bytes).is_ok()
}

#[test]
fn old_code_rejects_a_blank_field_whose_default_is_not_blank() {
    const fn yes() -> bool {
        true
    }
    types! {
        struct Free { from: u32, to: u32, #[serde(default)] fee: u32, note: Option<String> }
        struct Flagged { from: u32, to: u32, #[serde(default = "yes")] is_final: bool }
        struct Both { from: u32, to: u32, #[serde(default = "yes")] is_final: bool, note: Option<String> }
        #[serde(tag = "op")]
        enum TaggedFlagged { Transfer { from: u32, to: u32, #[serde(default = "yes")] is_final: bool } }
    }
    let both = Both { from: 0, to: 2, is_final: false, note: None };

    assert!(accepts::<Transfer, _>(&Free { from: 0, to: 2, fee: 0, note: None }));
    assert!(accepts::<Flagged, _>(&both));
    assert!(!accepts::<Transfer, _>(&both));
    assert!(!accepts::<Vec<Transfer>, _>(&vec![Flagged { from: 1, to: 2, is_final: false }]));
    assert!(!accepts::<Tagged, _>(&TaggedFlagged::Transfer { from: 1, to: 2, is_final: false }));
}

#[test]
fn an_earlier_request_does_not_hide_a_blank_field_whose_default_is_not_blank() {
    const fn yes() -> bool {
        true
    }
    types! {
        #[serde(tag = "op")]
        enum Old { Pay { to: u32 }, Refund { to: u32 } }
        #[serde(tag = "op")]
        enum New {
            Pay { to: u32, #[serde(default)] is_final: bool },
            Refund { to: u32, #[serde(default = "yes")] is_final: bool },
        }
        struct Flagged { from: u32, to: u32, #[serde(default = "yes")] is_final: bool }
    }

    // Each pair differs only in the variant, in the field that is blank, or in the type.
    assert!(accepts::<Old, _>(&New::Pay { to: 1, is_final: false }));
    assert!(!accepts::<Old, _>(&New::Refund { to: 1, is_final: false }));

    assert!(accepts::<Flagged, _>(&Flagged { from: 0, to: 2, is_final: true }));
    assert!(!accepts::<Transfer, _>(&Flagged { from: 0, to: 2, is_final: false }));

    {
        types! { struct Same { from: u32, to: u32, #[serde(default)] is_final: bool } }
        assert!(accepts::<Transfer, _>(&Same { from: 1, to: 2, is_final: false }));
    }
    {
        types! { struct Same { from: u32, to: u32, #[serde(default = "yes")] is_final: bool } }
        assert!(!accepts::<Transfer, _>(&Same { from: 1, to: 2, is_final: false }));
    }
}

#[test]
fn the_defaults_of_a_request_are_not_tried_again_for_other_data() {
    static TRIALS: AtomicU32 = AtomicU32::new(0);
    fn counted() -> u32 {
        TRIALS.fetch_add(1, Relaxed);
        0
    }
    types! { struct Counted { amount: u32, #[serde(default = "counted")] fee: u32 } }

    for amount in 1..=1_000 {
        let request = Counted { amount, fee: 0 };
        Syntax::Cbor.write_request(Role::Request, &request, &mut Vec::new()).unwrap();
    }
    // Another test may evict the result.
    assert!((1..100).contains(&TRIALS.load(Relaxed)), "{TRIALS:?} trials");
}

#[test]
fn in_cbor_a_catch_all_variant_replaces_an_unknown_one_only_in_a_result() {
    types! {
        enum Tier { Gold, Legacy, AVariantWithAnUnusuallyLongName }
        enum Open { Gold, #[serde(other)] Unknown }
    }
    assert_eq!(read(&Tier::Gold).cbor, Some(Open::Gold));

    for tier in [Tier::Legacy, Tier::AVariantWithAnUnusuallyLongName] {
        let bytes = Encoding::Cbor.encode(&tier).unwrap();
        assert_eq!(read::<_, Open>(&tier).cbor, None);
        assert_eq!(Syntax::Cbor.read(Role::Result, &bytes), Ok(Open::Unknown));
    }
}

#[test]
fn a_field_of_the_state_cannot_stop_being_written() {
    types! {
        struct Hidden { from: u32, #[serde(default, skip_serializing)] to: u32 }
        struct Noted { note: Option<u32> }
        struct Sparse { #[serde(skip_serializing_if = "Option::is_none")] note: Option<u32> }
    }
    assert_eq!(decode::<_, Hidden>(&TRANSFER).cbor, None);
    assert_eq!(changed_fields(&TRANSFER, &Hidden { from: 1, to: 2 }), ["to"]);
    assert_eq!(read(&Noted { note: None }).cbor, Some(Sparse { note: None }));
}

#[test]
fn a_field_that_is_only_written_hides_no_dropped_field() {
    types! {
        #[serde(tag = "kind")]
        struct Order { cents: u32 }
        #[serde(tag = "kind", rename = "Order")]
        struct Noted { cents: u32, #[serde(default = "five")] fee: u32 }
        #[serde(tag = "kind", rename = "Order")]
        struct Renamed { #[serde(default = "five")] price: u32 }
        struct Unread { #[serde(skip_deserializing)] cents: u32 }
    }
    const fn five() -> u32 {
        5
    }
    let order = Order { cents: 7 };

    assert_eq!(decode(&order).cbor, Some(Noted { cents: 7, fee: 5 }));
    assert_eq!(decode(&Noted { cents: 7, fee: 0 }).cbor, Some(Order { cents: 7 }));
    assert_eq!(decode::<_, Order>(&Noted { cents: 7, fee: 5 }).cbor, None);
    assert_eq!(decode::<_, Renamed>(&order).cbor, None);
    assert_eq!(decode::<_, Unread>(&Unread { cents: 7 }).cbor, None);
}

#[test]
fn old_code_reads_an_added_field_only_while_it_is_blank() {
    types! {
        struct Counted { from: u32, to: u32, fee: u32 }
        #[serde(tag = "op")]
        enum TaggedCounted { Transfer { from: u32, to: u32, fee: u32 } }
        struct Noted { from: u32, to: u32, note: Option<bool> }
        #[serde(tag = "op")]
        enum TaggedNoted { Transfer { from: u32, to: u32, note: Option<bool> } }
    }
    let plain = |note| read::<_, Transfer>(&Noted { from: 1, to: 2, note }).cbor;
    let tagged = |note| read::<_, Tagged>(&TaggedNoted::Transfer { from: 1, to: 2, note }).cbor;

    assert_eq!(plain(None), Some(TRANSFER));
    assert_eq!(tagged(None), Some(Tagged::Transfer { from: 1, to: 2 }));
    for note in [Some(true), Some(false)] {
        assert_eq!(plain(note), None);
        assert_eq!(tagged(note), None);
    }
    for fee in [0, 1] {
        let plain = read::<_, Transfer>(&Counted { from: 1, to: 2, fee });
        let tagged = read::<_, Tagged>(&TaggedCounted::Transfer { from: 1, to: 2, fee });
        assert_eq!([plain.cbor.is_some(), tagged.cbor.is_some()], [fee == 0; 2]);
    }
}

#[test]
fn only_cbor_allows_a_value_to_become_optional() {
    assert_eq!(read(&TRANSFER), in_cbor(Some(TRANSFER)));
}

#[test]
fn a_renamed_field_or_variant_needs_an_alias() {
    types! {
        struct Renamed { #[serde(default)] source: u32, to: u32 }
        struct Aliased { #[serde(alias = "from")] source: u32, to: u32 }
        enum Paid { Deposit(u32), Pay(u32) }
        enum PaidAliased { Deposit(u32), #[serde(alias = "Withdraw")] Pay(u32) }
        #[serde(tag = "op")]
        enum TaggedRenamed { Transfer { #[serde(default)] source: u32, to: u32 } }
        #[serde(tag = "op")]
        enum TaggedAliased { Transfer { #[serde(alias = "from")] source: u32, to: u32 } }
    }
    assert_eq!(read(&TRANSFER), in_neither::<Renamed>());
    assert_eq!(read(&Command::Withdraw(5)), in_neither::<Paid>());
    assert_eq!(Shape::of::<Renamed>().conflict_of_positions(&Shape::of::<Transfer>()), None);
    assert_eq!(read(&TRANSFER), in_both(|| Aliased { source: 1, to: 2 }));
    assert_eq!(read(&Command::Withdraw(5)), in_both(|| PaidAliased::Pay(5)));

    let tagged = Tagged::Transfer { from: 1, to: 2 };
    assert_eq!(read(&tagged), in_neither::<TaggedRenamed>());
    assert_eq!(read(&tagged), in_cbor(TaggedAliased::Transfer { source: 1, to: 2 }));
}

#[test]
fn an_alias_does_not_hide_a_change_of_order() {
    types! {
        struct Swapped { to: u32, #[serde(alias = "a", alias = "z")] from: u32 }
        enum Reordered { #[serde(alias = "Withdraw")] Pay(u32), Deposit(u32) }
    }
    assert_eq!(read(&TRANSFER), in_cbor(Swapped { from: 1, to: 2 }));
    assert_eq!(read(&Command::Withdraw(5)), in_cbor(Reordered::Pay(5)));
}

#[test]
fn only_cbor_allows_a_list_to_become_a_set_and_only_without_duplicates() {
    let list = vec![7_u32, 5];
    let set = BTreeSet::from([5_u32, 7]);
    assert_eq!(decode(&list), in_cbor(set.clone()));
    assert_eq!(changed_fields(&list, &set), [""], "the order is lost");
    assert_eq!(read(&vec![5_u32, 5, 7]), in_neither::<BTreeSet<u32>>());
}

#[test]
fn no_encoding_allows_a_required_field_to_be_added() {
    types! { struct Longer { from: u32, to: u32, fee: u32 } }
    assert_eq!(read(&TRANSFER), in_neither::<Longer>());
}

#[test]
fn no_encoding_allows_a_field_or_a_used_variant_to_be_removed() {
    types! {
        struct Shorter { from: u32 }
        enum Fewer { Withdraw(u32) }
    }
    assert_eq!(read(&TRANSFER), in_neither::<Shorter>());
    assert_eq!(read(&Command::Deposit(5)), in_neither::<Fewer>());
}

#[test]
fn no_encoding_allows_a_field_to_get_an_unrelated_type() {
    assert_eq!(read(&0_u32), in_neither::<String>());
    assert_eq!(read(&u64::MAX), in_neither::<f64>());
    assert_eq!(read(&0.1_f64), in_neither::<f32>());
    assert_eq!(decode::<_, Transfer>(&(1_u32, 2_u32)).cbor, None);
    assert_eq!(read(&vec![1_u32]), in_neither::<Option<u32>>());
}

#[test]
fn the_digests_of_fields_show_the_changes_that_leave_no_trace_in_the_bytes() {
    const fn five() -> Option<u32> {
        Some(5)
    }
    types! {
        struct Free { #[serde(skip_serializing_if = "Option::is_none")] fee: Option<u32> }
        struct Charged { #[serde(default = "five")] fee: Option<u32> }
    }
    let free = Free { fee: None };
    let charged: Charged = Encoding::Cbor.decode(&Encoding::Cbor.encode(&free).unwrap()).unwrap();
    let both = [Command::Deposit(1), Command::Withdraw(1)];

    assert_eq!(changed_fields(&free, &charged), ["fee"]);
    assert_eq!(changed_fields(&Some(TRANSFER), &None::<Transfer>), ["Some", "from", "to"]);
    assert_eq!(changed_fields(&Some(false), &None::<bool>), ["Some"]);
    assert_eq!(changed_fields(&both, &[Command::Deposit(1)]), ["Withdraw"]);
    assert_eq!(changed_fields(&vec![1, 0], &vec![1]), [""]);
}

#[test]
fn the_digests_of_fields_show_values_that_have_changed_places() {
    types! { struct Pair { first: Transfer, second: Transfer } }
    let back = || Transfer { from: 3, to: 2 };
    let pair = Pair { first: TRANSFER, second: back() };
    let swapped = Pair { first: back(), second: TRANSFER };
    let balances = |a: u32, b: u32| BTreeMap::from([("a", a), ("b", b)]);

    assert_eq!(changed_fields(&pair, &swapped), ["first.from", "second.from"]);
    assert_eq!(changed_fields(&vec![TRANSFER, back()], &vec![back(), TRANSFER]), ["from"]);
    assert_eq!(changed_fields(&balances(70, 130), &balances(130, 70)), [""]);
}

#[test]
fn a_new_field_is_no_change_whatever_its_name_and_place() {
    types! {
        struct Old { last: Transfer }
        struct New { last: Transfer, from: u32 }
        struct Flat { #[serde(flatten)] last: Transfer }
        struct FlatAndNoted { #[serde(flatten)] last: Transfer, note: String }
    }
    let noted = FlatAndNoted { last: TRANSFER, note: String::new() };

    assert_eq!(changed_fields(&Old { last: TRANSFER }, &New { last: TRANSFER, from: 5 }), [""; 0]);
    assert_eq!(changed_fields(&Flat { last: TRANSFER }, &noted), [""; 0]);
}

#[test]
fn all_levels_of_a_recursive_type_share_their_digests() {
    types! { struct Chain { value: u32, next: Vec<Self> } }
    let chain = |last| {
        let end = Chain { value: last, next: Vec::new() };
        (0..100).fold(end, |next, _| Chain { value: 1, next: vec![next] })
    };
    assert_eq!(changed_fields(&chain(1), &chain(2)), ["next.value"]);
}

#[test]
fn a_conflict_is_found_behind_generic_recursive_and_validated_types() {
    types! {
        enum Tree<T> { Branch(Box<Self>, Box<Self>), Leaf(T) }
        struct Large<T> {
            even: Even,
            one: Result<u32, String>,
            other: Result<bool, ()>,
            timeout: Duration,
            trees: BTreeMap<NonZeroU32, (Tree<bool>, Tree<T>)>,
        }
        #[serde(try_from = "u32")]
        struct Even(u32);
    }
    impl TryFrom<u32> for Even {
        type Error = &'static str;
        fn try_from(number: u32) -> Result<Self, Self::Error> {
            number.is_multiple_of(2).then_some(Self(number)).ok_or("odd")
        }
    }

    let shape = Shape::of::<Large<u64>>();
    assert_eq!(shape.conflict_with(&Shape::of::<Large<u32>>()), None);
    assert_eq!(
        shape.conflict_with(&Shape::of::<Large<i64>>()).unwrap(),
        "`trees.Leaf` is a wide unsigned integer in one type and a wide signed integer in the other"
    );
}

#[test]
fn comparing_arbitrary_shapes_ends_without_a_panic() {
    let intact = postcard::to_vec(&Shape::of::<BTreeMap<u32, (Command, Transfer)>>()).unwrap();
    let original: Shape = postcard::from_bytes(&intact).unwrap();
    let mut compared = 0;

    for position in 0..intact.len() {
        for byte in [0, 1, 2, 3, 127] {
            let mut bytes = intact.clone();
            bytes[position] = byte;
            let Ok(shape) = postcard::from_bytes::<Shape>(&bytes) else { continue };
            assert_eq!(shape.conflict_with(&shape), None);
            let _any_result = shape.conflict_with(&original);
            compared += 1;
        }
    }
    assert!(compared > 100, "{compared}");
}

#[test]
fn any_other_field_or_variant_is_a_difference_under_the_same_version() {
    fn difference<New: DeserializeOwned, Old: DeserializeOwned>() -> Option<String> {
        Shape::of::<New>().difference_from(&Shape::of::<Old>())
    }
    types! {
        struct Payment { from: u32, to: u32 }
        struct Noted { from: u32, to: u32, note: Option<String> }
        struct Swapped { to: u32, from: u32 }
        struct Textual { from: u32, to: String }
        enum Longer { Deposit(u32), Withdraw(u32), Close }
    }

    assert_eq!(difference::<(Payment, Transfer), (Transfer, Transfer)>(), None);
    let found = [
        difference::<Vec<Noted>, Vec<Transfer>>(),
        difference::<Transfer, Noted>(),
        difference::<Swapped, Transfer>(),
        difference::<Textual, Transfer>(),
        difference::<Longer, Command>(),
        difference::<(u8, u8, u8), (u8, u8)>(),
    ];
    let expected = [
        "`note` is new",
        "`note` is missing",
        "`to` has another position",
        "`to` is a text instead of a wide unsigned integer",
        "`Close` is new",
        "the value has 3 elements instead of 2",
    ];
    assert_eq!(found, expected.map(|text| Some(text.to_owned())));
}
