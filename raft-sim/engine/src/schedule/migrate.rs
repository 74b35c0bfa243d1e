//! Converts the JSON of an older schedule to today's form, so that no other code knows an older one.
//!
//! Every older plan is a valid plan of today. Schedules of 0.1.2 and 0.2.0 have some settings of
//! their plan in the separate field `plan_extension`.

use raft_json::{Value, json};

const EXTENSION: &str = "plan_extension";

/// Converts the schedule `raw`, and returns a message for each part that it has dropped. Malformed
/// values are left for the reader to report.
pub(crate) fn migrate(raw: &mut Value) -> Vec<String> {
    let Value::Object(fields) = raw else { return Vec::new() };
    let Some(Value::Object(mut extension)) = fields.get(EXTENSION).cloned() else {
        return Vec::new();
    };
    fields.shift_remove(EXTENSION);

    let mut dropped = Vec::new();
    if extension.shift_remove("without_catalogue") == Some(Value::Bool(true)) {
        dropped.push(format!(
            "`{EXTENSION}.without_catalogue` is dropped, because it simulated a cluster of an older \
             release; remove it from the file"
        ));
    }

    if let Value::Object(plan) = fields.entry("plan".to_owned()).or_insert_with(|| json!({})) {
        plan.extend(extension);
    }
    dropped
}

#[cfg(test)]
mod tests {
    use raft_json::json;

    use crate::{
        schedule::swarm,
        trace::document::{read_schedule, schedule_of_value, schedule_value},
    };

    #[test]
    fn the_extension_of_a_complete_schedule_moves_into_its_plan() {
        let mut expected = swarm::schedule(swarm::plan("smoke", 1).unwrap(), 1, "core");
        let mut old = schedule_value(&expected);
        old["plan_extension"] = json!({ "until_heal": true, "regions": { "nodes": ["a"] } });
        expected.plan.until_heal = true;
        expected.plan.regions.nodes = vec!["a".to_owned()];

        assert_eq!(read_schedule(old.to_string().as_bytes()).unwrap(), expected);
        assert_eq!(schedule_of_value(&old).unwrap(), expected, "as in the header of a trace");
    }

    #[test]
    fn a_setting_for_an_older_release_is_dropped_with_a_message() {
        let old = json!({ "plan_extension": { "without_catalogue": true, "until_heal": false } });
        let schedule = read_schedule(old.to_string().as_bytes()).unwrap();

        assert!(!schedule.plan.until_heal, "the default of a hand-written schedule does not apply");
        assert!(!schedule_value(&schedule).to_string().contains("without_catalogue"));
        let [message] = &schedule.dropped[..] else { panic!("{:?}", schedule.dropped) };
        assert!(message.contains("without_catalogue"), "{message}");
    }
}
