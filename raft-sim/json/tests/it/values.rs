//! A `Value` differs from that of `serde_json` only in the order of its fields.

use std::collections::BTreeMap;

use raft_json::{Value, from_str, from_value, json, to_value};
use serde::{Deserialize, Serialize};

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Id(u64);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Step {
    Wait,
    Crash(Id),
    Cut(u8, i128),
    Slow { rate: f64, by: BTreeMap<Id, Option<char>> },
}

#[test]
fn an_object_keeps_the_order_of_its_fields() {
    let name = "y";
    let mut value = json!({ "z": [1, null, { "b": -1, "a": 1 + 1 }], name.to_owned(): {}, });
    value["a"]["b"] = true.into();

    let text = r#"{"z":[1,null,{"b":-1,"a":2}],"y":{},"a":{"b":true}}"#;
    assert_eq!(value.to_string(), text);
    assert_eq!(from_str::<Value>(text).unwrap().to_string(), text);
    assert_eq!(from_value::<Value>(to_value(&value).unwrap()).unwrap().to_string(), text);
    assert_eq!(value.pointer("/z/2/a"), Some(&json!(2)));
    assert_eq!(value.pointer("/z/02"), None);
}

#[test]
fn a_type_is_converted_as_in_serde_json() {
    let slow = Step::Slow { rate: 0.5, by: [(Id(7), Some('x')), (Id(10), None)].into() };
    let steps = vec![Step::Wait, Step::Crash(Id(1)), Step::Cut(2, -3), slow];

    let value = to_value(&steps).unwrap();
    assert_eq!(value.to_string(), serde_json::to_string(&steps).unwrap());
    assert_eq!(from_value::<Vec<Step>>(value).unwrap(), steps);
    assert!(to_value(i128::MIN).is_err());
    assert!(to_value(BTreeMap::from([((), 1)])).is_err());
}

#[test]
fn an_error_is_worded_as_in_serde_json() {
    let texts = ["null", "5", "{}", r#""Run""#, r#""Crash""#, r#"{"Crash":-1}"#, r#"{"Slow":{}}"#];
    for text in texts {
        let own = from_value::<Step>(from_str(text).unwrap()).unwrap_err();
        let theirs = serde_json::from_value::<Step>(from_str(text).unwrap()).unwrap_err();
        assert_eq!(own.to_string(), theirs.to_string());
    }
}
