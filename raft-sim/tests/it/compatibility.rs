//! Files that worked with earlier releases keep working.

use raft_json::json;
use raft_sim::{
    schedule::{Fault, Operation, swarm},
    trace::document,
};

#[test]
fn a_schedule_with_operations_written_as_arrays_loads() {
    let schedule = swarm::schedule(swarm::plan("smoke", 1).unwrap(), 1, "core");
    let mut file = document::schedule_value(&schedule);
    file["ops"][0] = json!([0, 0, 5, ["put", 0, 9]]);
    let fault = json!({ "kind": "operate", "node": 0, "what": ["transfer", 1, false] });
    file["faults"] = json!([{ "id": 1, "at_ns": 10, "fault": fault }]);

    let read = document::read_schedule(file.to_string().as_bytes()).unwrap();
    assert_eq!(read.ops[0].call, raft_sim::workload::kv::Call::Put { key: 0, value: 9 });
    let what = Operation::Transfer { to: 1, replace: false };
    assert_eq!(read.faults[0].fault, Fault::Operate { node: 0, what });
}
