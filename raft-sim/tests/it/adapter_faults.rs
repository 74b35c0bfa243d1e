//! Tests ordered links, failed saves and unsynced restarts on variants of the Python example.

use std::fs;

use tempfile::TempDir;

use crate::{
    cli_run::{CommandOutput, program},
    python,
    scenarios::assert_ends,
};

/// A text of the example, and its replacement.
type Edit = (&'static str, &'static str);

const ORDERED_LINKS: Edit = (r#""whole-appends""#, r#""whole-appends", "ordered-links""#);
const READS_UNSYNCED: Edit = (r#""whole-appends""#, r#""whole-appends", "reads-unsynced""#);
const HANDLES_FAILURES: Edit =
    (r#""raft_sim": 1,"#, r#""raft_sim": 1, "handles_failed_saves": True,"#);

/// Makes the example exit if a message is not newer than all earlier ones from its sender.
const NEEDS_ORDER: [Edit; 3] = [
    (
        "        self.work = []\n",
        "        self.work, self.sent, self.newest = [], 0, {}\n        self.born = int(request['now'])\n",
    ),
    (
        "        body = json.dumps({",
        "        self.sent += 1\n        body = json.dumps({'number': [self.born, self.sent], ",
    ),
    (
        "        current = message",
        "        assert message['number'] > self.newest.get(sender, []), 'overtaken'
        self.newest[sender] = message['number']
        current = message",
    ),
];

/// A directory with a variant of the example.
pub(crate) struct Toy(TempDir);

/// Returns the example with the `edits`, or `None` if Python is not installed.
pub(crate) fn toy_with(edits: &[Edit]) -> Option<Toy> {
    let mut source = include_str!("../../examples/toy.py").to_owned();
    for (old, new) in edits {
        assert_eq!(source.matches(old).count(), 1, "{old}");
        source = source.replace(old, new);
    }

    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("toy.py"), source).unwrap();
    python::is_available().then_some(Toy(dir))
}

impl Toy {
    fn run(&self, args: &str) -> CommandOutput {
        let mut command = program(self.0.path());
        command.args(args.split_whitespace()).args(["--command", "python3 toy.py"]);
        CommandOutput::of(&command.output().unwrap())
    }

    pub(crate) fn play(&self, script: &str) -> CommandOutput {
        fs::write(self.0.path().join("s.txt"), script).unwrap();
        self.run("run s.txt")
    }
}

#[test]
fn ordered_links_neither_reorder_nor_duplicate() {
    let Some(unordered) = toy_with(&NEEDS_ORDER) else { return };
    let ordered = toy_with(&[NEEDS_ORDER.as_slice(), &[ORDERED_LINKS]].concat()).unwrap();

    let run = "run -q --profile smoke --seed 1 --only duplicate,delay,crash,pause,partition";
    assert_ends(&unordered.run(run), 1, "overtaken");
    assert_ends(&ordered.run(run), 0, "");
}

#[test]
fn a_restart_ends_an_ordered_link() {
    let script = "cluster nodes=(1,2,3) disk=auto; mute all
                  expire n1 election; power-loss n1; restart n1; deliver n1->n2; show n2 term
                  ----\n"
        .replace("  ", "");
    let Some(ordered) = toy_with(&[ORDERED_LINKS]) else { return };

    assert_ends(&toy_with(&[]).unwrap().play(&format!("{script}n2 term=1\n")), 0, "");
    assert_ends(&ordered.play(&format!("{script}n2 term=0\n")), 0, "");
}

/// The write of entry 2 fails at n2, and the leader then sends that entry again.
const FAILED_APPEND: &str = "\
cluster nodes=(1,2,3) disk=auto; mute all; elect n1; isolate n3; drive n2 disk=slow
propose n1 x; deliver n1->n2; fail-write n2; expire n1 heartbeat; stabilize
----
";

#[test]
fn a_failed_save_stops_a_node_that_does_not_handle_it() {
    let Some(toy) = toy_with(&[]) else { return };
    assert_ends(&toy.play(FAILED_APPEND), 0, "");
}

#[test]
fn a_node_may_survive_a_failed_save_but_must_not_rely_on_it() {
    // The example ignores requests that it does not know.
    let Some(ignores) = toy_with(&[HANDLES_FAILURES]) else { return };
    assert_ends(&ignores.play(FAILED_APPEND), 1, "persist-before-send");

    let repeats = (
        "    node = nodes[request[\"core\"]]\n",
        "    node = nodes[request['core']]
    if request['do'] == 'save-failed':
        node.work.append({'do': 'save', 'term': node.term, 'vote': node.vote, 'after': 0, 'entries': node.log})\n",
    );
    let repeats = toy_with(&[HANDLES_FAILURES, repeats]).unwrap();
    assert_ends(&repeats.play(FAILED_APPEND), 0, "");
    assert_ends(
        &repeats.run("run -q --profile smoke --seed 1 --only store-pressure,power-loss"),
        0,
        "",
    );
}

/// n2 is killed while it writes entry 2, acknowledges that entry after its restart, and loses power.
const KILL_AND_POWER_LOSS: &str = "\
cluster nodes=(1,2,3) disk=auto; mute all; elect n1; isolate n3; drive n2 disk=slow
propose n1 x; deliver n1->n2; fault kill node=n2 down=1ms; wait 2ms; drive n2 disk=auto
expire n1 heartbeat; stabilize; power-loss n2; restart n2
----
";

#[test]
fn a_power_loss_takes_what_a_killed_node_has_read_back_without_a_sync() {
    let Some(unsynced) = toy_with(&[READS_UNSYNCED]) else { return };
    assert_ends(&unsynced.play(KILL_AND_POWER_LOSS), 1, "and never synced");
    assert_ends(&toy_with(&[]).unwrap().play(KILL_AND_POWER_LOSS), 0, "");

    let syncs = ("        self.work = []\n", "        self.work = []\n        self.save_vote()\n");
    assert_ends(&toy_with(&[READS_UNSYNCED, syncs]).unwrap().play(KILL_AND_POWER_LOSS), 0, "");
}
