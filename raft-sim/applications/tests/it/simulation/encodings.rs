//! Types that an encoding writes but cannot read.

use serde_json::{Value, json};

use super::*;

/// Defines a state machine with the given types, which stores one value for each command.
macro_rules! documents {
    ($state:ty, $command:ty, $reply:ty, $query:ty, $answer:ty $(, $more:item)*) => {
        #[derive(Default, Serialize, Deserialize)]
        struct Documents(Vec<$state>);

        impl Machine for Documents {
            type Command = $command;
            type Reply = $reply;
            type Query = $query;
            type Answer = $answer;
            fn apply(&mut self, _: &Applying, _: $command) -> $reply {
                self.0.push(1.into());
                1.into()
            }
            fn query(&self, _: $query) -> $answer {
                1.into()
            }
            $($more)*
        }
    };
}

macro_rules! failure_with {
    ($($type:ty),*) => {{
        documents!($($type),*, const ENCODING: Encoding = Encoding::Postcard;);
        let simulation = Simulation::new(Documents::default);
        panic_of(|| simulation.commands_with(|_| 1.into()).queries_with(|_| 1.into()).check(0..1))
    }};
}

#[test]
fn a_json_value_in_any_type_is_explained_for_postcard() {
    let failures = [
        failure_with!(Value, u8, u8, u8, u8),
        failure_with!(u8, Value, u8, u8, u8),
        failure_with!(u8, u8, Value, u8, u8),
        failure_with!(u8, u8, u8, Value, u8),
        failure_with!(u8, u8, u8, u8, Value),
    ];
    for text in failures {
        assert_has(&text, &["Postcard does not support `serde_json::Value`", "`Encoding::Cbor`"]);
        assert!(!text.contains("the cluster fails"), "{text}");
    }
}

#[test]
fn json_values_pass_with_cbor_and_a_failure_can_be_replayed() {
    documents!(Value, Value, Value, Value, Value);
    let document = |random: &mut raft_sim::Random| json!({"size": random.below(4), "tags": [null]});
    let simulation = Simulation::new(Documents::default).commands_with(document);
    let simulation = simulation.queries_with(document);
    simulation.check(0..1);

    let simulation = simulation.invariant(|documents| documents.0.is_empty());
    let text = panic_of(|| simulation.check(0..1));
    assert_has(&panic_of(|| simulation.replay(file_in(&text))), &[r#"writes {"size":"#]);
}

#[test]
fn tagged_enums_and_flattened_hash_maps_pass_with_cbor() {
    #[derive(Clone, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Event {
        Seen {
            #[serde(flatten)]
            counts: HashMap<String, u8>,
        },
    }
    impl From<i32> for Event {
        fn from(_: i32) -> Self {
            Self::Seen { counts: (0..6).map(|count| (format!("key{count}"), count)).collect() }
        }
    }

    documents!(Event, Event, Event, Event, Event);
    let simulation = Simulation::new(Documents::default).commands_with(|_| 1.into());
    simulation.queries_with(|_| 1.into()).check(0..1);
}

#[test]
fn a_file_of_an_earlier_release_is_replayed() {
    let at = json!({"index": 5, "term": 1, "now_ns": 9, "version": 1, "session": 4});
    let steps = json!([{"command": [at, {"json": 1000, "postcard": "6Ac="}]}]);
    let queries = json!([{"json": null, "postcard": ""}]);
    let script = json!({"steps": steps, "queries": queries, "starts_old": false});
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, json!({"simulation": 1, "script": script}).to_string()).unwrap();

    let text = panic_of(|| Simulation::new(Sum::default).replay(&file));
    assert_has(&text, &["writes 1000 Then", "too much"]);
}
