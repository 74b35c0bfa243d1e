//! Runs a script on the test runner, and compares the output with the expected output.

use super::{
    expect::{Transcript, Verdict, compare, invariant_ids},
    parse::Script,
    runner::play,
    scenario::read_commands,
};

/// Runs the script `text` and compares its output with the expected output. `name` identifies the
/// script in failure messages and has the form `area/behaviour`, without a file extension.
///
/// If `accept` is set, changed output yields [`Verdict::Rewrite`] instead of a failure. An invalid
/// command or a violated invariant always fails the script.
#[must_use]
pub fn run(name: &str, text: &str, accept: bool) -> Verdict {
    let script = match Script::parse(text) {
        Ok(script) => script,
        Err(why) => return Verdict::Failed(format!("{name}.txt:{why}")),
    };
    if invariant_ids(&script.description()).is_empty() {
        let why = "the script must start with a comment that names the rule it tests (inv:…)";
        return Verdict::Failed(format!("{name}.txt:1: {why}"));
    }

    let transcript = match read_commands(&script) {
        Ok(commands) => play(&commands),
        Err(failure) => Transcript { outputs: Vec::new(), failure: Some(failure) },
    };
    compare(name, &script, &transcript, accept)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fails(text: &str) -> String {
        match run("x/y", &format!("# S (inv:live).\n{text}\n----\n"), true) {
            Verdict::Failed(why) => why,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn mistakes_in_a_script_are_never_accepted() {
        assert!(fails("fly n1").contains("unknown command \"fly\""));
        assert!(fails("status n1").contains("there is no n1"));
        assert!(fails("cluster nodes=(1) wings=2").contains("unknown option wings"));
        assert!(fails("cluster nodes=(1); deliver n1->n1").contains("no message in flight"));
        assert!(fails("cluster nodes=(1); sync n1").contains("no pending write to sync"));
        assert!(fails("cluster nodes=(1); tick n1 now").contains("unexpected argument \"now\""));
        assert!(fails("cluster nodes=(1); show n1 colour").contains("status has no colour"));
        assert!(fails("cluster nodes=(1); forge n2->n1 Hello").contains("unknown message"));
        assert!(fails("cluster nodes=(1); probe 1s").contains("only the simulator"));
        assert!(fails("cluster nodes=(1); log n1 upto=1").contains("only the simulator"));
    }

    #[test]
    fn a_script_must_name_the_rule_that_it_tests() {
        let Verdict::Failed(why) = run("x/y", "a\n----\n", true) else {
            panic!("a script without a description must fail")
        };
        assert!(why.contains("must start with a comment"), "{why}");
    }

    #[test]
    fn logs_that_share_an_entry_but_differ_before_it_fail_the_script() {
        let why = fails("cluster nodes=(1,2); boot n1 term=3 log=1,3; boot n2 term=3 log=2,3");
        assert!(why.contains("inv:log-matching"), "{why}");
    }

    #[test]
    fn a_second_leader_in_one_term_fails_the_script() {
        let why = fails(
            "cluster nodes=(1,2,3) disk=auto; elect n1; \
             boot n2 term=0 vote=none mark=0/0 log=(); expire n2 election; \
             forge n3->n2 VoteReply granted term=1",
        );
        assert!(why.contains("inv:election-safety"), "{why}");
    }

    #[test]
    fn a_commit_that_is_on_only_one_disk_fails_the_script() {
        let why = fails(
            "cluster nodes=(1,2,3) disk=auto; elect n1; propose n1 a; \
             forge n2->n1 AppendReply match=2 round=1",
        );
        assert!(why.contains("inv:committed-durable"), "{why}");
    }
}
