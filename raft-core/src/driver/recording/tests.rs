extern crate std;

use alloc::{boxed::Box, collections::VecDeque, vec};

use super::*;
use crate::{
    BootId, ClusterId, Configuration, GroupId, Incarnation, Input, NodeId, Options, Output,
    Proposal, ReadRequest, Role, Term, driver::Tape,
};

const COMMAND: &[u8] = b"a command that is stored once";

/// A node with its disk and its recording.
struct Server {
    node: Node,
    disk: MemoryLog,
    tape: Tape,
    checkpoint: Checkpoint,
    records: Vec<Vec<Step>>,
}

impl Server {
    fn new(id: u64) -> Self {
        let hard_state = HardState::new(ClusterId(1), GroupId(1), NodeId(id), Incarnation(1));
        let voters = Configuration::new([NodeId(1), NodeId(2)]).unwrap();
        let mut disk = MemoryLog::new(hard_state, voters);
        let options = Options { unique_incarnations: true, ..Options::default() };
        let node = Node::boot(options, disk.boot(BootId(1), id), Instant(0)).unwrap();

        let checkpoint = Checkpoint::new(&node, &disk, Instant(0), 5, Beginning::Started);
        Self { tape: Tape::new(&node), node, disk, checkpoint, records: Vec::new() }
    }

    /// Records one step, and returns the inputs that follow from it, each with its node.
    fn step(&mut self, now: Instant, input: Input) -> Vec<(NodeId, Input)> {
        let id = self.node.id();
        let _rejected_is_fine = self.tape.step(&mut self.node, now, input);

        let mut next = Vec::new();
        while let Some(output) = self.tape.poll(&mut self.node) {
            match output {
                Output::Persist(write) => {
                    self.disk.write(&write).unwrap();
                    next.push((id, Input::Persisted(write.ack)));
                }
                Output::Send(envelope) => next.push((envelope.to, Input::Receive(envelope))),
                Output::Apply(apply) => next.push((id, Input::Applied(apply.last()))),
                _ => {}
            }
        }

        self.records.push(self.tape.take(&mut self.node));
        next
    }
}

/// Returns the first of two servers, which has been elected and has served some requests.
fn sample() -> Server {
    let mut servers = [Server::new(1), Server::new(2)];
    let requests = [
        Input::Campaign { min_term: Term::ZERO },
        Input::Propose(COMMAND.into()),
        Input::ProposeWith(Box::new(Proposal { payload: "y".into(), ..Proposal::default() })),
        Input::ReadWith(ReadRequest::default()),
        Input::TakeSnapshot,
        // These end the part with records that are shorter than `TAIL_BYTES`.
        Input::Tick,
        Input::Tick,
        Input::Tick,
    ];

    // By then, the nodes no longer wait for a promise that they may have made before their boot.
    let mut now = Instant(Options::default().election_max_ns.saturating_mul(2));
    for request in requests {
        let mut inputs = VecDeque::from([(NodeId(1), request)]);
        while let Some((to, input)) = inputs.pop_front() {
            now = now.plus(1_000);
            let server = servers.iter_mut().find(|server| server.node.id() == to).unwrap();
            inputs.extend(server.step(now, input));
        }
    }

    let [leader, _] = servers;
    assert_eq!(leader.node.applied(), LogIndex(3), "the node must apply both proposals");
    leader
}

fn encode(server: &Server) -> Vec<u8> {
    let mut encoder = Encoder::after(&server.checkpoint);
    let records = server.records.iter().flat_map(|steps| encoder.encode(steps));
    server.checkpoint.encode().into_iter().chain(records).collect()
}

fn decode(bytes: Vec<u8>) -> (Checkpoint, Vec<Vec<Step>>) {
    let (checkpoint, mut part) = Part::open(bytes.into()).unwrap().unwrap();
    let records = core::iter::from_fn(|| part.next_steps().unwrap()).collect();
    assert_eq!(part.torn_bytes(), 0);
    (checkpoint, records)
}

fn count_commands(bytes: &[u8]) -> usize {
    bytes.windows(COMMAND.len()).filter(|window| *window == COMMAND).count()
}

#[test]
fn a_part_returns_the_recorded_steps() {
    let server = sample();
    let (checkpoint, records) = decode(encode(&server));

    assert_eq!(checkpoint, server.checkpoint);
    assert_eq!(records, server.records);
    assert_eq!(records.concat().last().unwrap().state, NodeState::of(&server.node));
}

#[test]
fn a_command_that_is_proposed_written_sent_and_applied_is_stored_once() {
    assert_eq!(count_commands(&encode(&sample())), 1);
}

#[test]
fn a_checkpoint_has_the_log_without_its_commands() {
    let Server { node, disk, .. } = sample();
    let bytes = Checkpoint::new(&node, &disk, Instant(9), 5, Beginning::Continued).encode();
    assert_eq!(count_commands(&bytes), 0);

    let (checkpoint, _) = decode(bytes);
    assert_eq!((checkpoint.base, checkpoint.last()), (LogIndex::ZERO, LogIndex(3)));
    assert_eq!(checkpoint.state, NodeState::of(&node));
}

#[test]
fn the_entry_of_a_request_method_is_a_change_of_the_log() {
    let Server { mut node, mut tape, .. } = sample();
    let now = node.status().now;
    tape.before_request(&mut node, now, Input::Propose("z".into()));
    node.propose(now, "z".into()).unwrap();

    let changes: Vec<_> = tape.take(&mut node).into_iter().map(|step| step.log).collect();
    assert_eq!(changes, vec![Some(LogChange::of(&node, LogIndex(4)))]);
    assert_eq!(tape.take(&mut node), []);
}

/// `UPDATE_EXPECT=1` creates the file if it is missing. Never replace it, because it stands for the
/// recordings that users have stored.
#[test]
fn a_stored_part_keeps_opening() {
    let directory = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/recording");
    let path = directory.join("n1-00000001.part");
    if !path.exists() && std::env::var_os("UPDATE_EXPECT").is_some_and(|value| value == "1") {
        std::fs::create_dir_all(directory).unwrap();
        std::fs::write(&path, encode(&sample())).unwrap();
    }

    let (checkpoint, records) = decode(std::fs::read(path).unwrap());
    assert!(checkpoint.state.options.unique_incarnations);

    let steps = records.concat();
    assert!(steps.iter().any(|step| step.input == Some(Input::Propose(COMMAND.into()))));
    let state = &steps.last().unwrap().state;
    assert_eq!((state.role, state.term, state.applied), (Role::Leader, Term(1), LogIndex(3)));
}

#[test]
fn another_format_is_rejected_by_name() {
    let open =
        |format: &str| read_all(encode_record(CHECKPOINT, |out| put_bytes(out, format.as_bytes())));
    assert_eq!(open("0.1.0"), Err(RecordingError::InputsOnly));
    assert_eq!(open("3"), Err(RecordingError::Release { found: "3".into() }));
}

/// The number of bytes at the end of a recording that the tests treat as its last write.
const TAIL_BYTES: usize = 60;

#[derive(Debug, PartialEq)]
struct Summary {
    records: usize,
    torn_bytes: usize,
}

fn read_all(bytes: Vec<u8>) -> Result<Option<Summary>, RecordingError> {
    let Some((_, mut part)) = Part::open(bytes.into())? else { return Ok(None) };
    let mut records = 0;
    while part.next_steps()?.is_some() {
        records += 1;
    }
    Ok(Some(Summary { records, torn_bytes: part.torn_bytes() }))
}

#[test]
fn a_truncated_end_is_a_torn_write() {
    let whole = encode(&sample());
    let intact = read_all(whole.clone()).unwrap().unwrap();

    for lost in 1..TAIL_BYTES {
        let torn = read_all(whole[..whole.len() - lost].to_vec()).unwrap().unwrap();
        assert!(torn.records < intact.records, "{lost} bytes short");
        assert!(torn.torn_bytes < TAIL_BYTES, "{lost} bytes short");
    }
}

#[test]
fn a_zeroed_end_is_a_torn_write() {
    let whole = encode(&sample());
    let intact = read_all(whole.clone()).unwrap().unwrap();

    for lost in 1..TAIL_BYTES {
        let mut bytes = whole.clone();
        bytes[whole.len() - lost..].fill(0);
        let torn = read_all(bytes).unwrap().unwrap();
        assert!(torn.records < intact.records, "{lost} bytes never written");
    }
}

#[test]
fn a_flipped_bit_before_the_end_is_an_error() {
    let whole = encode(&sample());

    for at in (0..whole.len() - TAIL_BYTES).step_by(7) {
        let mut corrupt = whole.clone();
        corrupt[at] ^= 0x20;
        assert!(read_all(corrupt).is_err(), "byte {at}");
    }
}

#[test]
fn a_file_of_another_type_is_rejected() {
    assert_eq!(read_all(b"hello".to_vec()), Err(RecordingError::NotOne));
}

#[test]
fn an_empty_file_has_no_checkpoint() {
    assert_eq!(read_all(Vec::new()), Ok(None));
}
