//! Reads the arguments of one command, and records which runner can perform it.

use raft_core::{LogIndex, NodeId, Term};

use crate::script::{
    parse::{Args, duration, index, list, node, number, option},
    pattern::link,
    step::Fields,
};

/// The largest term that a script can set in the simulator.
const TERM_MAX: u64 = u32::MAX as u64;
/// The longest time that one command can let pass in the simulator, which is a day.
const NANOS_MAX: u64 = 86_400_000_000_000;

/// The abilities that a runner must have in order to perform a command.
#[derive(Clone, Debug, Default)]
pub(in crate::script) struct Needs {
    /// The part of the command that only the test runner performs.
    ///
    /// Most such parts lie to a node, with a forged message, an impossible disk or a false report.
    /// The simulator checks each step against what has really happened, so it would blame the node
    /// for the lie. The others call `raft-core` in ways that no other system has.
    pub(in crate::script) test_runner: Option<String>,
    /// Whether the command has a word that only the simulator performs.
    pub(in crate::script) simulator: bool,
    /// The reason why the simulator rejects a value, such as a server that does not exist. The test
    /// runner accepts the value, because a test may pass it to a node on purpose.
    pub(in crate::script) beyond_limits: Option<String>,
}

/// The unread arguments of a command, and the needs of those that have been read.
pub(super) struct Reader<'a> {
    pub(super) args: Args<'a>,
    /// The ids of all servers. The list is empty before `cluster`.
    pub(super) all: &'a [u64],
    pub(super) needs: Needs,
}

impl Reader<'_> {
    pub(super) fn needs_test_runner(&mut self, feature: &str) {
        self.needs.test_runner.get_or_insert_with(|| feature.to_owned());
    }

    /// Records that only the test runner supports the arguments named `keys`, if one is present.
    pub(super) fn needs_test_runner_for(&mut self, keys: &[&str]) {
        if let Some(key) = keys.iter().find(|key| self.args.has(key)) {
            self.needs_test_runner(&format!("`{key}=`"));
        }
    }

    pub(super) fn beyond_limits(&mut self, why: String) {
        self.needs.beyond_limits.get_or_insert(why);
    }

    /// Like [`Args::optional`], for a value that the simulator limits.
    pub(super) fn optional<T>(
        &mut self,
        key: &str,
        read: fn(&mut Self, &str) -> Result<T, String>,
    ) -> Result<Option<T>, String> {
        let Some(text) = self.args.value(key) else { return Ok(None) };
        let earlier = self.needs.beyond_limits.take();
        let value = read(self, text);

        let name_key = |why| format!("{key}: {why}");
        self.needs.beyond_limits = earlier.or(self.needs.beyond_limits.take().map(name_key));
        value.map(Some).map_err(name_key)
    }

    /// Returns `id`, which the simulator requires to be that of a server.
    pub(super) fn known(&mut self, id: u64) -> u64 {
        if !self.all.contains(&id) {
            let last = self.all.len();
            self.beyond_limits(format!("there is no n{id}; the servers are n1 to n{last}"));
        }
        id
    }

    /// Consumes the next positional argument as a server.
    pub(super) fn server(&mut self) -> Result<u64, String> {
        self.args.node().map(|id| self.known(id))
    }

    /// Consumes the next positional argument as a list of servers.
    pub(super) fn servers(&mut self) -> Result<Vec<u64>, String> {
        let text = self.args.word("a node or all")?;
        self.server_list(text)
    }

    /// Like [`Reader::servers`], but a missing argument means all servers.
    pub(super) fn servers_or_all(&mut self) -> Result<Vec<u64>, String> {
        let text = self.args.next().unwrap_or("all");
        self.server_list(text)
    }

    /// Parses a list of servers, or `all`.
    pub(super) fn server_list(&mut self, text: &str) -> Result<Vec<u64>, String> {
        Ok(self.side(if text == "all" { None } else { Some(list(node)(text)?) }))
    }

    pub(super) fn server_or_none(&mut self, text: &str) -> Result<Option<NodeId>, String> {
        Ok(option(node)(text)?.map(|id| NodeId(self.known(id))))
    }

    /// Returns the servers on one side of a link, where `None` means all servers.
    pub(super) fn side(&mut self, ids: Option<Vec<u64>>) -> Vec<u64> {
        let ids = ids.unwrap_or_else(|| self.all.to_vec());
        ids.into_iter().map(|id| self.known(id)).collect()
    }

    /// Consumes a link with one sender and one receiver.
    pub(super) fn single_link(&mut self) -> Result<(u64, u64), String> {
        let text = self.args.word("a link such as n1->n3")?;
        let (from, to) = link(text)?;
        match (from.as_deref(), to.as_deref()) {
            (Some(&[from]), Some(&[to])) => Ok((self.known(from), self.known(to))),
            _ => Err(format!("expected one sender and one receiver, found {text:?}")),
        }
    }

    /// Parses a number, which the simulator limits to `max`.
    pub(super) fn at_most(&mut self, text: &str, max: u64) -> Result<u64, String> {
        let value = number(text)?;
        if value > max {
            self.beyond_limits(format!("expected at most {max}, found {text}"));
        }
        Ok(value)
    }

    pub(super) fn term(&mut self, text: &str) -> Result<Term, String> {
        self.at_most(text, TERM_MAX).map(Term)
    }

    /// Parses a duration into nanoseconds.
    pub(super) fn span(&mut self, text: &str) -> Result<u64, String> {
        let nanos = duration(text)?;
        if nanos > NANOS_MAX {
            self.beyond_limits(format!("expected at most 86400s, found {text}"));
        }
        Ok(nanos)
    }

    /// Consumes the next positional argument as a duration.
    pub(super) fn nanos(&mut self) -> Result<u64, String> {
        let text = self.args.word("a duration")?;
        self.span(text)
    }

    /// Consumes the next positional argument as a log index.
    pub(super) fn index(&mut self) -> Result<LogIndex, String> {
        index(self.args.word("an index")?)
    }

    /// Consumes `upto=`, which only the simulator supports.
    pub(super) fn upto(&mut self) -> Result<Option<LogIndex>, String> {
        self.needs.simulator |= self.args.has("upto");
        self.args.optional("upto", index)
    }

    /// Consumes the remaining positional arguments, of which there must be at least one.
    pub(super) fn words(&mut self, expected: &str) -> Result<Vec<String>, String> {
        let first = self.args.word(expected)?;
        let others = std::iter::from_fn(|| self.args.next());
        Ok([first].into_iter().chain(others).map(str::to_owned).collect())
    }

    /// Consumes the remaining `name=value` arguments.
    pub(super) fn fields(&mut self) -> Fields {
        self.args.rest().into_iter().map(|(key, text)| (key.to_owned(), text.to_owned())).collect()
    }
}
