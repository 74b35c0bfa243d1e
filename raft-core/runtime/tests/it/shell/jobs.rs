//! Runs `examples/jobs.rs` as separate processes.

use std::process::Command;

use raft_runtime::connect;

use super::{
    Queue,
    processes::{Server, eventually, executable, free_addresses},
};

#[test]
fn each_job_is_finished_once_although_the_leader_and_a_worker_are_killed() {
    let directory = tempfile::tempdir().unwrap();
    let addresses @ [a, b, c] = &free_addresses();
    let command = |arguments: &str| {
        let mut command = Command::new(executable("jobs"));
        command.args(arguments.split(' ')).args(["--servers", &addresses.join(",")]);
        command
    };
    let start =
        |name: &str, line: &str| Server::start_with(directory.path(), name, &mut command(line));
    let run = |line: &str| {
        let output = command(line).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };

    let serve =
        |id| start(&format!("n{id}"), &format!("serve --id {id} --peers 1={a},2={b},3={c}"));
    let mut servers = Vec::from([1, 2, 3].map(serve));
    let admin = connect::<Queue>(addresses).unwrap().admin();
    eventually("a leader", || admin.members().wait().ok());

    let jobs: Vec<_> = (10..40).map(|number| format!("job{number}")).collect();
    run(&format!("submit {}", jobs.join(" ")));
    let await_line = |worker: &Server, line: &str| {
        eventually(line, || worker.output().contains(line).then_some(()));
    };
    let killed = start("killed", "work --job-ms 3600000 --lease-ms 3600000");
    await_line(&killed, "started job10");
    let stuck = start("stuck", "work --job-ms 3600000 --lease-ms 500");
    await_line(&stuck, "started job11");
    let workers = ["first", "second"].map(|name| start(name, "work --job-ms 50"));
    await_line(&workers[0], "finished");

    drop(killed);
    drop(servers.remove(admin.members().wait().unwrap()[0].0 as usize - 1));

    let all_finished = "Counts { waiting: 0, leased: 0, finished: 30 }\n";
    eventually("the last job", || (run("status") == all_finished).then_some(()));
    // A worker whose session has ended may not have learned that its result was accepted.
    let outputs = workers.each_ref().map(Server::output).concat();
    for job in jobs {
        assert!(outputs.contains(&format!("started {job}")), "{outputs}");
        assert!(outputs.matches(&format!("finished {job}")).count() <= 1, "{outputs}");
    }
}
