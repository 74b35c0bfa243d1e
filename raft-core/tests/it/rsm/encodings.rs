//! Which serde types each encoding supports, and what a replica does with the others.

#![allow(clippy::disallowed_types, reason = "the tests are about the order of hash tables")]

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    fmt::Debug,
    net::IpAddr,
};

use raft_core::{
    Entries, Entry, EntryKind, LogIndex, Options, Run, Term,
    rsm::{
        Applying, Encoding, Format, FormatError, LogSurvey, Machine, Refusal, Response, Serde,
        Syntax, Write,
        serde_format::{Role, value_digest},
    },
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{
    serde_idioms::{Dice, Tree},
    world::World,
};

fn assert_round_trip<T: Debug + PartialEq + Serialize + DeserializeOwned>(value: T) {
    for syntax in [Syntax::PrefixedCbor, Syntax::Cbor] {
        let bytes = encode(syntax, &value);
        for end in 0..bytes.len() {
            assert!(Encoding::Cbor.decode::<T>(&bytes[..end]).is_err(), "{value:?} cut at {end}");
        }
        assert_eq!(Encoding::Cbor.decode::<T>(&bytes).as_ref(), Ok(&value));
    }
}

fn encode(syntax: Syntax, value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    syntax.write(Role::State, value, &mut bytes).unwrap();
    bytes
}

/// Returns what arrives of `tree` as a command, a query, a result and a state.
fn in_every_role(tree: &Tree) -> [Result<Tree, FormatError>; 4] {
    [Role::Proposal, Role::Request, Role::Result, Role::State].map(|role| {
        let mut bytes = Vec::new();
        match role {
            Role::Proposal | Role::Request => Syntax::Cbor.write_request(role, tree, &mut bytes)?,
            Role::Result | Role::State => Syntax::Cbor.write(role, tree, &mut bytes)?,
        }
        match role {
            Role::Proposal => Syntax::Cbor.check_command::<Tree>(&bytes)?,
            Role::State => return Syntax::Cbor.check_state(&bytes),
            Role::Request | Role::Result => {}
        }
        Syntax::Cbor.read(role, &bytes)
    })
}

#[test]
fn every_value_that_survives_json_survives_cbor() {
    assert!(compare_with_json(300) > 0);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn many_values_that_survive_json_survive_cbor() {
    const SEEDS: u64 = 3_000;

    let survivors = compare_with_json(SEEDS);
    assert!((SEEDS * 3 / 4..SEEDS).contains(&survivors), "{survivors}");
}

/// Asserts that each of `seeds` random values survives CBOR if it survives JSON, and returns the
/// number of such values.
fn compare_with_json(seeds: u64) -> u64 {
    let mut survivors = 0;
    for seed in 0..seeds {
        let tree = Dice(seed).tree(seed as u32 % 5);
        let text = serde_json::to_string(&tree);
        if text.and_then(|text| serde_json::from_str::<Tree>(&text)).is_ok_and(|copy| copy == tree)
        {
            survivors += 1;
            for (position, copy) in in_every_role(&tree).iter().enumerate() {
                assert_eq!(copy.as_ref(), Ok(&tree), "seed {seed}, role {position}");
            }
        }
    }
    survivors
}

#[test]
fn a_value_that_json_would_change_survives_cbor_or_is_rejected() {
    assert_unchanged_or_rejected(300);
}

#[test]
#[ignore = "slow; .ci/nightly/campaigns runs it"]
fn many_values_survive_cbor_or_are_rejected() {
    assert_unchanged_or_rejected(3_000);
}

fn assert_unchanged_or_rejected(seeds: u64) {
    for seed in 0..seeds {
        let tree = Dice(seed).tree(seed as u32 % 5);

        // These types have changed their values before the encoding sees them.
        let text = format!("{tree:?}");
        if !text.contains("ThroughValue") && !text.contains("Ratio") {
            for copy in in_every_role(&tree).into_iter().flatten() {
                assert_eq!(copy, tree, "seed {seed}");
            }
        }
    }
}

#[test]
fn a_list_of_bytes_is_as_short_as_in_postcard() {
    let list: Vec<u8> = (0..=u8::MAX).cycle().take(10_000).collect();
    let queue = std::collections::VecDeque::from(list.clone());

    assert_eq!(encode(Syntax::Cbor, &list).len(), 10_010);
    assert_eq!(encode(Syntax::Cbor, &queue), encode(Syntax::Cbor, &list));
    assert_eq!(encode(Syntax::Cbor, &[200_u8; 32]).len(), 41);

    let wider: Vec<Option<u32>> = Encoding::Cbor.decode(&encode(Syntax::Cbor, &list)).unwrap();
    assert!(wider.into_iter().eq(list.iter().map(|byte| Some(u32::from(*byte)))));
    let set = Encoding::Cbor.decode::<HashSet<u8>>(&encode(Syntax::Cbor, &list));
    assert_eq!(set, Err(FormatError::UnknownField));
}

#[test]
fn the_bytes_of_both_forms_of_cbor_are_fixed() {
    #[derive(Serialize)]
    struct Sample {
        a: Option<u8>,
        b: (Vec<u8>, Vec<u8>, ()),
    }
    let sample = Sample { a: Some(0), b: (vec![24; 8], vec![1], ()) };

    let first = b"\xd9\xd9\xf7\xa2\x61a\xd9\xd3\x4f\x00\x61b\x83\x88";
    let first = [first.as_slice(), &[24; 16], b"\x81\x01\xf6"].concat();
    let second = b"\xda\x00\x00\xd9\xf7\xbf\x61a\xd9\xd3\x4f\x00\x61b\x9f\xd8\x40\x48";
    let second = [second.as_slice(), &[24; 8], b"\x81\x01\xf6\xff\xff"].concat();
    assert_eq!(encode(Syntax::PrefixedCbor, &sample), first);
    assert_eq!(encode(Syntax::Cbor, &sample), second);
}

#[test]
fn the_first_form_keeps_the_values_and_the_commands_of_release_0_2_0() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "kind")]
    struct Order {
        cents: u64,
    }

    let blob = encode(Syntax::PrefixedCbor, &bytes::Bytes::from("abc"));
    assert_eq!(Syntax::Cbor.read(Role::Request, &blob), Ok(Untagged::Text("abc".into())));

    // That release wrote such a state without being able to load it, and rejected such a command.
    let order = encode(Syntax::PrefixedCbor, &Order { cents: 5 });
    assert_eq!(Encoding::Cbor.decode(&order), Ok(Order { cents: 5 }));
    assert_eq!(Syntax::PrefixedCbor.check_command::<Order>(&order), Err(FormatError::Unreadable));
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "op")]
enum Tagged {
    Ping,
    Patch { address: IpAddr, note: Option<Option<String>>, unit: (), rest: Value },
    Sets { names: HashSet<Option<String>>, by_number: HashMap<u64, String> },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", content = "value")]
enum Adjacent {
    Nothing,
    Pair(i8, f32),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Number(i64),
    Text(String),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Flattened {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    tags: Vec<char>,
    #[serde(flatten)]
    rest: BTreeMap<String, Untagged>,
}

#[test]
fn a_request_is_not_written_if_an_omitted_field_would_take_another_value() {
    const fn yes() -> bool {
        true
    }

    #[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    struct Post {
        #[serde(default = "yes", skip_serializing_if = "core::ops::Not::not")]
        is_public: bool,
        #[serde(default, skip_serializing_if = "bool::clone")]
        is_draft: bool,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        title: Option<String>,
    }

    let write = |is_public, is_draft| {
        let posts = vec![Post { is_public, is_draft, title: None }];
        Syntax::Cbor.write_request(Role::Request, &posts, &mut Vec::new())
    };
    assert_eq!(write(true, false), Ok(()));
    assert_eq!(write(false, false), Err(FormatError::Unreadable));
    assert_eq!(write(true, true), Err(FormatError::Unreadable));

    #[derive(Serialize, Deserialize)]
    struct Page {
        #[serde(flatten)]
        post: Post,
    }

    for (is_public, expected) in [(true, Ok(())), (false, Err(FormatError::Unreadable))] {
        let page = Page { post: Post { is_public, is_draft: false, title: None } };
        let pages = BTreeMap::from([(1, Some(page))]);
        assert_eq!(Syntax::Cbor.write_request(Role::Request, &pages, &mut Vec::new()), expected);

        let views = BTreeMap::from([(Post { is_public, is_draft: false, title: None }, 1)]);
        assert_eq!(Syntax::Cbor.write_request(Role::Request, &views, &mut Vec::new()), expected);
    }
}

#[test]
fn a_request_with_an_omitted_field_may_be_converted_to_another_variant() {
    #[derive(Deserialize)]
    enum Stored {
        Old { note: Option<String> },
    }

    #[derive(Serialize, Deserialize)]
    #[serde(from = "Stored")]
    enum Order {
        Old {
            #[serde(skip_serializing_if = "Option::is_none")]
            note: Option<String>,
        },
        New {
            note: String,
        },
    }

    impl From<Stored> for Order {
        fn from(Stored::Old { note }: Stored) -> Self {
            Self::New { note: note.unwrap_or_default() }
        }
    }

    let order = Order::Old { note: None };
    assert_eq!(Syntax::Cbor.write_request(Role::Request, &order, &mut Vec::new()), Ok(()));
}

#[test]
#[expect(dead_code, reason = "only the types are examined")]
fn only_structs_with_skipped_fields_count_as_partial() {
    #[derive(Deserialize)]
    struct Counter(u64, #[serde(skip)] u32);

    #[derive(Deserialize)]
    struct Account {
        #[serde(alias = "title")]
        name: String,
        #[serde(skip)]
        fee: u8,
    }

    #[derive(Deserialize)]
    #[serde(tag = "t", content = "c")]
    enum Adjacent {
        Small(u8),
        Large([u64; 16]),
    }

    #[derive(Deserialize)]
    struct Whole {
        adjacent: Adjacent,
        flag: bool,
        #[serde(alias = "sum", deserialize_with = "u128::deserialize")]
        total: u128,
        small: u16,
        range: core::ops::RangeInclusive<u64>,
        accounts: BTreeMap<u8, Box<Account>>,
        counter: Result<Counter, (u8, u64)>,
        document: Value,
        next: Option<Box<Self>>,
    }

    let expected = [core::any::type_name::<Account>(), core::any::type_name::<Counter>()];
    assert_eq!(raft_core::rsm::serde_format::Shape::partial_structs::<Whole>(), expected);
}

#[test]
#[allow(unreachable_patterns, reason = "the mistake is the subject")]
fn a_name_that_two_variants_share_is_not_read() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Booking {
        #[serde(alias = "Debit")]
        Credit(u64),
        Debit(u64),
        #[serde(alias = "Reset")]
        Reset,
    }

    let bytes = Encoding::Cbor.encode(&[Booking::Debit(3)]).unwrap();
    assert_eq!(Encoding::Cbor.decode::<[Booking; 1]>(&bytes), Err(FormatError::UnknownField));
    assert_round_trip([Booking::Credit(3), Booking::Reset]);
}

#[test]
fn cbor_keeps_the_types_that_postcard_cannot_read() {
    let document = json!({ "a": [null, 1, -2, 2.5, "", {}, []], "b": null, "c": u64::MAX });
    let address = "10.0.0.1".parse().unwrap();

    assert_round_trip(document.clone());
    assert_round_trip(Tagged::Ping);
    assert_round_trip(Tagged::Patch { address, note: Some(None), unit: (), rest: document });
    assert_round_trip([Adjacent::Nothing, Adjacent::Pair(-1, 0.1)]);
    assert_round_trip(Flattened {
        tags: vec![],
        rest: [("n".into(), Untagged::Number(-1))].into(),
    });
    assert_round_trip((u128::MAX, i128::MIN, bytes::Bytes::from_static(b"\xf6"), "x".repeat(300)));
}

#[test]
fn cbor_distinguishes_none_from_some_null() {
    assert_round_trip([None, Some(None), Some(Some(None)), Some(Some(Some(())))]);
    assert_round_trip([None, Some(Value::Null), Some(json!(0)), Some(json!([]))]);
    assert_round_trip((Some(0.0_f32), Some(String::new()), Some(Adjacent::Pair(0, 0.0))));
}

#[test]
fn the_order_of_a_hash_table_is_not_a_dropped_field() {
    for _ in 0..50 {
        let names = [None, Some(String::new()), Some("a".into()), Some("b".into())].into();
        let by_number = [(0, "a".into()), (1, String::new()), (2, "b".into())].into();
        assert_round_trip(Tagged::Sets { names, by_number });
    }
}

#[test]
fn cbor_rejects_postcard_and_deep_nesting_and_survives_any_changed_byte() {
    assert_eq!(Encoding::Cbor.decode::<i64>(&[10]), Err(FormatError::NotCbor));

    let nested = [&[0xd9, 0xd9, 0xf7][..], &[0x81; 100_000], &[0]].concat();
    let decode = move || Encoding::Cbor.decode::<Value>(&nested).is_err();
    let thread = std::thread::Builder::new().stack_size(64 << 20).spawn(decode);
    assert!(thread.unwrap().join().unwrap());

    let value = Flattened { tags: vec!['a'], rest: [("n".into(), Untagged::Number(-1))].into() };
    let first = encode(Syntax::PrefixedCbor, &json!({ "op": "Ping", "a": [1, "b", null, 0.5] }));
    let second = encode(Syntax::Cbor, &(value, [7_u8; 8], Some(0)));
    let places = [&first, &second].map(|intact| (0..intact.len()).map(move |at| (intact, at)));

    for (intact, position) in places.into_iter().flatten() {
        for byte in 0..=u8::MAX {
            let mut bytes = intact.clone();
            bytes[position] = byte;
            let _as_value = Encoding::Cbor.decode::<Value>(&bytes);
            let _as_ignored = Syntax::Cbor.read::<(Sparse, [u8; 8], u8)>(Role::Result, &bytes);
            let _as_tagged = Encoding::Cbor.decode::<Tagged>(&bytes);
        }
    }
}

#[test]
fn the_digest_of_a_value_ignores_only_the_order_of_hash_tables() {
    let map = |last| (0..20).chain([last]).map(|key| (key, key)).collect::<HashMap<u8, u8>>();
    let set = |last| (0..20).chain([last]).collect::<HashSet<u8>>();

    assert_eq!(value_digest(&(map(30), set(30))), value_digest(&(map(30), set(30))));
    assert_ne!(value_digest(&map(30)), value_digest(&map(31)));
    assert_ne!(value_digest(&set(30)), value_digest(&set(31)));
    assert_ne!(value_digest(&json!(0)), value_digest(&json!(false)));
    assert_ne!(value_digest(&vec![1, 2]), value_digest(&vec![2, 1]));

    let pairs = [[(1, 2), (3, 4)], [(1, 4), (3, 2)]].map(BTreeMap::from);
    assert_ne!(value_digest(&pairs[0]), value_digest(&pairs[1]));
}

/// Keeps all its commands, in postcard.
#[derive(Serialize, Deserialize)]
struct Keeper<T>(Vec<T>);

impl<T> Machine for Keeper<T> {
    type Command = T;
    type Reply = ();
    type Query = ();
    type Answer = ();
    const ENCODING: Encoding = Encoding::Postcard;

    fn apply(&mut self, _: &Applying, command: T) {
        self.0.push(command);
    }

    fn query(&self, (): ()) {}
}

/// An enum whose later variants postcard reads as their successors.
#[derive(Clone, Debug, Serialize, Deserialize)]
enum Shifted {
    Intact,
    #[serde(skip)]
    _Skipped,
    First,
    Second,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Sparse {
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<String>,
    amount: u64,
}

#[test]
fn a_leader_refuses_a_command_that_would_be_misread() {
    let mut world = World::new(3, Options::default(), || Serde(Keeper::<Shifted>(Vec::new())));
    for command in [Shifted::First, Shifted::Second] {
        assert_eq!(world.write(&Write::Run(command)), Response::Refused(Refusal::Malformed));
    }

    assert_eq!(world.write(&Write::Run(Shifted::Intact)), Response::Reply(()));
    world.assert_equal();
    assert_eq!(world.hosts[0].replica.machine().0.0.len(), 1);
}

#[test]
fn a_state_is_captured_only_if_it_can_be_read_back() {
    fn capture<T: Serialize + DeserializeOwned>(value: T) -> Result<(), FormatError> {
        Serde(Keeper(vec![value])).capture().map(drop)
    }

    assert_eq!(capture(json!(1)), Err(FormatError::Unreadable));
    assert_eq!(capture(Sparse { note: None, amount: 5 }), Err(FormatError::Unreadable));
    assert_eq!(capture(Shifted::First), Err(FormatError::Unreadable));
    assert_eq!(capture((0..50).collect::<HashSet<u32>>()), Ok(()));
}

/// The marker that earlier releases wrote before every command.
const UNCHECKED: u8 = 1;
/// The marker of a command that the leader has decoded.
const CHECKED: u8 = 0;

/// Returns whether a replica with the command type `T` stops at an entry with `command`.
fn stops<T: Serialize + DeserializeOwned>(marker: u8, command: &impl Serialize) -> bool {
    let payload = postcard::serialize_with_flavor(command, vec![1, marker]).unwrap().into();
    let entry = Entry { kind: EntryKind::COMMAND, payload, ..Entry::default() };
    let mut log = Entries::default();
    log.push(Run::seal(Term(1), LogIndex(1), vec![entry]).unwrap()).unwrap();

    let survey = LogSurvey::of::<Serde<Keeper<T>>>([log]);
    assert!(survey.first_undecodable.is_some());
    survey.first_of_other_code.is_some()
}

#[test]
fn an_undecodable_command_is_passed_only_if_its_own_types_can_have_written_it() {
    let sparse = Sparse { note: None, amount: 5 };
    assert!(!stops::<Untagged>(UNCHECKED, &Untagged::Number(1)));
    assert!(!stops::<Sparse>(UNCHECKED, &sparse));
    assert!(!stops::<std::num::NonZeroU8>(UNCHECKED, &0_u8));

    assert!(stops::<Sparse>(CHECKED, &sparse), "the leader could decode it");
    assert!(stops::<(u64, Option<String>)>(UNCHECKED, &5_u64), "a field was added");
    assert!(stops::<u64>(UNCHECKED, &(5_u64, 6_u64)), "a field was removed");
    assert!(stops::<Result<u8, u8>>(UNCHECKED, &(2_u8, 0_u8)), "the variant is from newer code");
}
