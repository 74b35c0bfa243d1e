//! A cluster of [`Server`]s in virtual time. Disks are instant, and each message takes one round.

use std::{
    collections::{BTreeMap, VecDeque},
    error::Error,
    iter, mem,
};

use bytes::Bytes;
use raft_core::{
    Bootstrap, ClusterId, ConfigAction, ConfigChange, Configuration, GroupId, HardState,
    Incarnation, Input, Instant, NodeId, Options, Role, SnapshotMeta,
    client::{
        Answer, CallId, Request, Tag,
        protocol::{Frame, FrameOf, Hello, Operate, Operated},
    },
    driver::{Batch, FileWork, Journal},
    rsm::{Format, MachineHalf, Response, SessionId, Write},
    server::{Fact, FileTask, Folder, MachineTask, Server, Todo, Who},
};

pub(crate) const ROUND_NS: u64 = 10_000_000;
pub(crate) const FRAME_BYTES: u32 = 8 << 10;

pub(crate) type AnswerOf<M> =
    Answer<<M as raft_core::rsm::Machine>::Reply, <M as raft_core::rsm::Machine>::Answer>;

/// Snapshot files by name. The journal is not stored, because these servers never restart.
#[derive(Default)]
pub(crate) struct Files(pub(crate) BTreeMap<String, Vec<u8>>);

impl Folder for Files {
    type Error = Box<dyn Error>;

    fn names(&mut self) -> Result<Vec<String>, Self::Error> {
        Ok(Vec::new())
    }

    fn read(&mut self, _: &str) -> Result<Vec<u8>, Self::Error> {
        Ok(Vec::new())
    }

    fn write(&mut self, _: &Batch) -> Result<(), Self::Error> {
        Ok(())
    }
}

impl Files {
    fn run<M: Format>(&mut self, task: FileTask<M, ()>) -> Option<Fact<M, ()>> {
        match task {
            FileTask::Save(file, mut save) => {
                self.0.insert(file.to_string(), save.image.by_ref().flatten().collect());
                Some(Fact::Saved(file, save))
            }
            FileTask::Transfer(work) => {
                let done = match &work {
                    FileWork::Read { file, offset, len, .. } => {
                        let data = self.0.get(&file.to_string());
                        data.map(|data| data[*offset as usize..][..*len as usize].to_vec().into())
                    }
                    FileWork::Write { file, offset, bytes } => {
                        let data = self.0.entry(file.to_string()).or_default();
                        data.truncate(*offset as usize);
                        data.extend_from_slice(bytes);
                        Some(Bytes::new())
                    }
                    FileWork::Note(_) | FileWork::Finish(_) => Some(Bytes::new()),
                };
                work.report(done).map(Fact::File)
            }
            FileTask::Remove(name) => {
                self.0.remove(&name);
                None
            }
            FileTask::Piece { .. } => None,
        }
    }
}

pub(crate) struct Host<M: Format> {
    pub(crate) server: Server<M, ()>,
    pub(crate) machine: MachineHalf<M>,
    pub(crate) files: Files,
    /// While this is set, the state machine's tasks wait in `tasks`.
    pub(crate) is_stalled: bool,
    pub(crate) is_partitioned: bool,
    tasks: VecDeque<MachineTask<M>>,
    started: Instant,
}

impl<M: Format> Host<M> {
    fn run_machine(&mut self) -> Option<Fact<M, ()>> {
        if self.is_stalled {
            return None;
        }

        match self.tasks.pop_front()? {
            MachineTask::Run(job) => self.machine.run(job),
            MachineTask::Install(meta, file) => {
                let data = file.and_then(|file| self.files.0.get(&file.to_string()).cloned());
                self.machine.install(&meta, data.unwrap_or_default().into()).unwrap();
            }
        }

        let events = iter::from_fn(|| self.machine.poll()).collect();
        Some(Fact::Machine(events, self.machine.report()))
    }
}

/// Node 1 bootstraps the cluster and leads it. Other nodes join as learners.
pub(crate) struct Cluster<M: Format> {
    pub(crate) hosts: BTreeMap<u64, Host<M>>,
    pub(crate) now: Instant,
    /// The responses to clients that no test has taken yet.
    pub(crate) answers: Vec<(Tag, AnswerOf<M>)>,
    operated: Option<Operated>,
    /// The messages to operators.
    pub(crate) lines: Vec<String>,
    in_flight: Vec<(NodeId, NodeId, FrameOf<M>)>,
    calls: u64,
}

impl<M: Format + Default> Cluster<M> {
    pub(crate) fn new() -> Self {
        Self::restore(None)
    }

    pub(crate) fn restore(backup: Option<(SnapshotMeta, Vec<u8>)>) -> Self {
        let mut cluster = Self {
            hosts: BTreeMap::new(),
            now: Instant(0),
            answers: Vec::new(),
            operated: None,
            lines: Vec::new(),
            in_flight: Vec::new(),
            calls: 0,
        };
        cluster.start(1);

        let host = cluster.host(1);
        let mut bootstrap = Bootstrap::new(Configuration::default());
        if let Some((meta, data)) = backup {
            let file = host.server.new_file().unwrap();
            host.files.0.insert(file.to_string(), data);
            bootstrap = bootstrap.with_data(file.0, &meta);
        }
        host.server.found(bootstrap);

        cluster.run(5);
        assert_eq!(cluster.host(1).server.node().role(), Role::Leader);
        cluster
    }

    fn start(&mut self, id: u64) {
        let hard_state = HardState::new(ClusterId(0), GroupId(1), NodeId(id), Incarnation(1));
        let journal = Journal::new(hard_state, Configuration::default(), id);
        let book = [1, id].map(|id| (NodeId(id), format!("host {id}"))).into();
        let hello = Hello { book, ..Hello::default() };
        let mut files = Files::default();

        let mut options = Options::default();
        options.snapshot_keep_entries = 0;
        options.reads_max = 100;
        options.retained_entries_max = 80;

        let (server, machine) =
            Server::start(options, FRAME_BYTES, hello, journal, M::default(), &mut files).unwrap();
        let host = Host {
            server,
            machine,
            files,
            is_stalled: false,
            is_partitioned: false,
            tasks: VecDeque::new(),
            started: self.now,
        };
        self.hosts.insert(id, host);
    }

    /// Starts a node, lets it greet the leader, and adds it as a learner.
    pub(crate) fn join(&mut self, id: u64) {
        self.start(id);
        let hello = self.host(id).server.hello().clone();
        self.in_flight.push((NodeId(id), NodeId(1), Frame::Hello(hello)));

        let node = NodeId(id);
        let incarnation = Incarnation(1);
        self.change(ConfigAction::AddLearner { node, incarnation, witness: false });
    }

    pub(crate) fn change(&mut self, action: ConfigAction) {
        let change = ConfigChange { expect: None, action, force: false };
        assert!(matches!(self.ask(Request::Change(change.into())), Answer::Changed { .. }));
    }

    pub(crate) fn host(&mut self, id: u64) -> &mut Host<M> {
        self.hosts.get_mut(&id).unwrap()
    }

    /// Passes a client's request to node `id`.
    pub(crate) fn send(&mut self, id: u64, tag: Tag, request: Request<M::Command, M::Query>) {
        let now = Instant(self.now.since(self.hosts[&id].started));
        let fact = Fact::Said(Who::Client(()), Frame::Ask(tag, request.into()));
        self.host(id).server.take(now, fact).unwrap();
    }

    pub(crate) fn new_tag(&mut self) -> Tag {
        self.calls += 1;
        Tag { call: CallId(self.calls), attempt: 1 }
    }

    /// Sends a request to the leader, and returns the first response.
    pub(crate) fn ask(&mut self, request: Request<M::Command, M::Query>) -> AnswerOf<M> {
        let tag = self.new_tag();
        self.send(1, tag, request);
        self.run(1);

        let at = self.answers.iter().position(|(other, _)| *other == tag).expect("a response");
        self.answers.remove(at).1
    }

    /// Sends an operator's request to node 1, and returns the response.
    pub(crate) fn operate(&mut self, number: u64, operation: Operate) -> Option<Operated> {
        let now = self.now;
        let fact = Fact::Said(Who::Client(()), Frame::Operate(number, operation));
        self.host(1).server.take(now, fact).unwrap();
        self.run(1);
        self.operated.take()
    }

    pub(crate) fn open(&mut self, nonce: u128, ttl_ns: u64) -> SessionId {
        match self.ask(Request::Write(Write::Open { nonce, ttl_ns })) {
            Answer::Written(Response::Opened { session, .. }) => session,
            _ => panic!("no session was opened"),
        }
    }

    /// Takes a snapshot at the leader, and returns its metadata and its file's name.
    pub(crate) fn snapshot(&mut self) -> (SnapshotMeta, String) {
        let now = self.now;
        self.host(1).server.replica_mut().take_snapshot(now).unwrap();
        self.run(1);
        let stored = self.host(1).server.journal().snapshot().unwrap();
        (stored.meta.clone(), stored.file().unwrap().to_string())
    }

    pub(crate) fn run(&mut self, rounds: u64) {
        for _ in 0..rounds {
            self.now = self.now.plus(ROUND_NS);
            for (from, to, frame) in mem::take(&mut self.in_flight) {
                if let Some(host) = self.hosts.get_mut(&to.0).filter(|host| !host.is_partitioned) {
                    let now = Instant(self.now.since(host.started));
                    host.server.take(now, Fact::Said(Who::Node(from), frame)).unwrap();
                }
            }

            let ids: Vec<u64> = self.hosts.keys().copied().collect();
            for id in ids {
                self.drive(id);
            }
        }
    }

    fn drive(&mut self, id: u64) {
        let host = self.hosts.get_mut(&id).unwrap();
        let now = Instant(self.now.since(host.started));
        host.server.step(now, Input::Tick).unwrap();

        loop {
            let fact = match host.server.poll(now).unwrap() {
                None => match host.run_machine() {
                    None => return,
                    fact => fact,
                },
                Some(Todo::Write(batch)) => Some(Fact::Written(batch)),
                Some(Todo::File(task)) => host.files.run(task),
                Some(todo) => {
                    match todo {
                        Todo::Machine(task) => host.tasks.push_back(task),
                        Todo::Send(to, frame) => self.in_flight.push((NodeId(id), to, frame)),
                        Todo::Answer((), Frame::Answer(tag, response)) => {
                            self.answers.push((tag, *response))
                        }
                        Todo::Answer((), Frame::Operated(_, response)) => {
                            self.operated = Some(*response)
                        }
                        Todo::Say(remark) => self.lines.push(remark.to_string()),
                        _ => {}
                    }
                    None
                }
            };
            if let Some(fact) = fact {
                host.server.take(now, fact).unwrap();
            }
        }
    }
}
