//! Every kind of damage to every file of a stopped cluster.
//!
//! Node 1 was the leader and was killed. Node 2 has every write. Node 3 is behind, so it would lose
//! acknowledged writes if a damaged node 2 elected it. After one file is damaged, nodes 2 and 3 get
//! time to elect a leader, and then node 1 returns.

use std::{
    collections::BTreeMap,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

use raft_runtime::Health;

use super::{
    cluster::{Cluster, Contents, ELECTION_TIMEOUT, KINDS, Kind},
    list::List,
};
use crate::harness::wait_until;

const SECTOR: usize = 512;
const THREADS: usize = 16;

/// The way in which a server has stopped.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stop {
    Kill,
    Shutdown,
}

/// Stops the server `id`, and returns the files that `stop` leaves.
///
/// A server in this process cannot be killed, so a kill returns the files from before the shutdown.
fn stop_and_copy(cluster: &mut Cluster<List>, id: u64, stop: Stop) -> Contents {
    let while_running = cluster.contents(id);
    cluster.stop(&[id]);
    match stop {
        Stop::Kill => while_running,
        Stop::Shutdown => cluster.contents(id),
    }
}

/// Returns `count` offsets that are spread evenly over the used parts of a file.
///
/// Long runs of zeros are skipped, because they are the free pages of a database. A file that is
/// empty or all zeros gets only the offset 0, so that it is still deleted, extended and replaced.
fn sample_offsets(bytes: &[u8], count: usize) -> Vec<usize> {
    let is_used = |offset: &usize| bytes[*offset..].iter().take(16).any(|byte| *byte != 0);
    let used: Vec<usize> = (0..bytes.len()).filter(is_used).collect();
    let Some(last) = used.len().checked_sub(1) else { return vec![0] };

    let intervals = count.saturating_sub(1).max(1);
    (0..count).map(|nth| used[nth * last / intervals]).collect()
}

/// The directories of a stopped cluster.
struct Fixture {
    kind: Kind,
    follower_stop: Stop,
    /// The directory of each node, by its id.
    nodes: BTreeMap<u64, Contents>,
    /// The same directories at an earlier time.
    older: BTreeMap<u64, Contents>,
    written: u32,
}

impl Fixture {
    fn new(kind: Kind, follower_stop: Stop) -> Self {
        let mut cluster = Cluster::<List>::running(kind, 18);
        let older = (1..=3).map(|id| (id, cluster.contents(id))).collect();
        let mut nodes = BTreeMap::new();

        cluster.write(4);
        cluster.wait_until_healed();
        nodes.insert(3, stop_and_copy(&mut cluster, 3, follower_stop));

        wait_until("node 1 led", || cluster.server(1).admin().transfer_to(1).wait().is_ok());
        cluster.write(20);
        cluster.wait_until_healed();
        nodes.insert(2, stop_and_copy(&mut cluster, 2, follower_stop));
        nodes.insert(1, stop_and_copy(&mut cluster, 1, Stop::Kill));

        Self { kind, follower_stop, nodes, older, written: cluster.written }
    }

    /// Returns the cases for all files, with up to `offset_count` offsets for each kind of damage.
    fn cases(&self, offset_count: usize) -> Vec<Case<'_>> {
        let mut cases = Vec::new();
        for (&id, files) in &self.nodes {
            for name in files.keys() {
                cases.extend(self.cases_for_file(id, name, offset_count));
            }
        }
        cases
    }

    /// Returns one case for each distinct way in which the damage changes one file of node `id`.
    fn cases_for_file<'a>(&'a self, id: u64, name: &'a str, offset_count: usize) -> Vec<Case<'a>> {
        let intact = &self.nodes[&id][name];
        let offsets = sample_offsets(intact, offset_count);

        let mut cases = Vec::new();
        let mut seen = vec![intact.clone()];
        for damage in Damage::ALL {
            for &offset in &offsets {
                let case = Case { fixture: self, id, name, damage, offset };
                let Some(damaged) = case.damaged() else {
                    // A deleted file has no contents to compare with `seen`. The deletion is the
                    // same at every offset, so the first offset is enough.
                    cases.push(case);
                    break;
                };
                if !seen.contains(&damaged) {
                    seen.push(damaged);
                    cases.push(case);
                }
            }
        }
        cases
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Damage {
    FlippedBit,
    ZeroedSector,
    ZeroedToTheEnd,
    Truncated,
    /// A sector has the contents of an earlier time.
    LostWrite,
    /// A sector is overwritten with another sector of the file.
    MisdirectedWrite,
    Extended,
    Deleted,
    Older,
    /// The file is replaced with one of another node.
    Foreign,
}

impl Damage {
    const ALL: [Self; 10] = [
        Self::FlippedBit,
        Self::ZeroedSector,
        Self::ZeroedToTheEnd,
        Self::Truncated,
        Self::LostWrite,
        Self::MisdirectedWrite,
        Self::Extended,
        Self::Deleted,
        Self::Older,
        Self::Foreign,
    ];
}

struct Case<'a> {
    fixture: &'a Fixture,
    /// The id of the damaged node.
    id: u64,
    name: &'a str,
    damage: Damage,
    offset: usize,
}

impl Case<'_> {
    /// Returns the damaged contents of the file, or `None` if it is deleted.
    fn damaged(&self) -> Option<Vec<u8>> {
        let Self { fixture, id, name, offset, .. } = *self;
        let mut bytes = fixture.nodes[&id][name].clone();
        // Segments and snapshots have other numbers at other times and on other nodes.
        let counterpart = |files: &Contents| {
            let stem = name.split('-').next();
            let similar = files.iter().rfind(|(other, _)| other.split('-').next() == stem);
            files.get(name).or(similar.map(|(_, bytes)| bytes)).cloned().unwrap_or_default()
        };

        let start = offset - offset % SECTOR;
        let sector = start..bytes.len().min(start + SECTOR);
        match self.damage {
            Damage::FlippedBit => {
                // An empty file has no bit to flip.
                if let Some(byte) = bytes.get_mut(offset) {
                    *byte ^= 1 << (offset % 8);
                }
            }
            Damage::ZeroedSector => bytes[sector].fill(0),
            Damage::ZeroedToTheEnd => bytes[offset..].fill(0),
            Damage::Truncated => bytes.truncate(offset),
            Damage::LostWrite => {
                let mut older = counterpart(&fixture.older[&id]);
                older.resize(bytes.len(), 0);
                bytes[sector.clone()].copy_from_slice(&older[sector]);
            }
            Damage::MisdirectedWrite => {
                // The write lands in the sector halfway between the file's start and its target.
                let wrong_sector_start = start / 2 / SECTOR * SECTOR;
                bytes.copy_within(sector, wrong_sector_start);
            }
            Damage::Extended => bytes.extend([0xa5; 100]),
            Damage::Deleted => return None,
            Damage::Older => bytes = counterpart(&fixture.older[&id]),
            Damage::Foreign => {
                let next_id = id % 3 + 1;
                bytes = counterpart(&fixture.nodes[&next_id]);
            }
        }
        Some(bytes)
    }

    /// Panics if a write is lost or the cluster does not heal. Returns whether the node was rebuilt.
    fn run(&self) -> bool {
        let mut cluster = Cluster::<List>::new(self.fixture.kind);
        cluster.written = self.fixture.written;

        let mut nodes = self.fixture.nodes.clone();
        let damaged_files = nodes.get_mut(&self.id).unwrap();
        damaged_files.remove(self.name);
        if let Some(bytes) = self.damaged() {
            damaged_files.insert(self.name.to_owned(), bytes);
        }
        for (&id, files) in &nodes {
            cluster.set_contents(id, files);
        }

        cluster.start(&[2, 3]);
        let is_stopped = [2, 3].iter().any(|id| cluster.health(*id) == Health::Damaged);
        if is_stopped {
            let read = cluster.server(3).read(()).timeout(5 * ELECTION_TIMEOUT).wait();
            assert!(read.is_err(), "a damaged node has voted");
        } else {
            assert_eq!(cluster.server(3).read(()).wait().unwrap(), cluster.expected());
            cluster.write(1);
        }

        cluster.start(&[1]);
        cluster.write(1);
        cluster.wait_until_healed();
        assert_eq!(cluster.server(self.id).read(()).wait().unwrap(), cluster.expected());
        cluster.was_rebuilt(self.id)
    }

    fn label(&self) -> String {
        let Self { fixture, id, name, damage, offset } = self;
        let kind = fixture.kind;
        let is_clean = fixture.follower_stop == Stop::Shutdown;
        format!("{kind:?}, clean: {is_clean}, n{id}/{name}, {damage:?} at {offset}")
    }
}

#[derive(Default)]
struct Counts {
    all: usize,
    /// The cases in which the node was rebuilt.
    rebuilt: usize,
}

/// Runs the cases on several threads, because they mostly wait. Returns the counts for each store
/// and kind of damage.
fn run(cases: &[Case<'_>]) -> BTreeMap<(Kind, Damage), Counts> {
    let next = AtomicUsize::new(0);
    let counts = Mutex::new(BTreeMap::<_, Counts>::new());
    let work = || {
        while let Some(case) = cases.get(next.fetch_add(1, Ordering::Relaxed)) {
            // The name of the thread identifies the case in the message of a panic.
            let builder = thread::Builder::new().name(case.label());
            let result =
                thread::scope(|scope| builder.spawn_scoped(scope, || case.run()).unwrap().join());
            let was_rebuilt = result.unwrap_or_else(|_| panic!("{} has failed", case.label()));

            let mut counts = counts.lock().unwrap();
            let counts = counts.entry((case.fixture.kind, case.damage)).or_default();
            counts.all += 1;
            counts.rebuilt += usize::from(was_rebuilt);
        }
    };

    thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(work);
        }
    });
    counts.into_inner().unwrap()
}

#[test]
fn damage_to_the_only_other_copy_of_a_write_does_not_lose_it() {
    for kind in KINDS {
        let fixture = Fixture::new(kind, Stop::Kill);
        let mut cases = fixture.cases(2);
        cases.retain(|case| case.id == 2 && case.name.starts_with("journal"));

        let sample = [Damage::Truncated, Damage::Older, Damage::Foreign].map(|damage| {
            cases.remove(cases.iter().rposition(|case| case.damage == damage).unwrap())
        });
        assert!(run(&sample).values().any(|counts| counts.rebuilt > 0));
    }
}

#[test]
#[ignore = "takes minutes; .ci/nightly/damage runs it"]
fn no_damage_to_one_file_loses_a_write() {
    let offset_count = std::env::var("OFFSETS").map_or(16, |text| text.parse().unwrap());
    let fixtures =
        KINDS.map(|kind| [Stop::Kill, Stop::Shutdown].map(|stop| Fixture::new(kind, stop)));
    let cases: Vec<_> =
        fixtures.iter().flatten().flat_map(|fixture| fixture.cases(offset_count)).collect();

    println!("running {} cases", cases.len());
    for ((kind, damage), Counts { all, rebuilt }) in run(&cases) {
        println!(
            "{kind:?}, {damage:?}: {all} cases, {rebuilt} rebuilt, {} without need",
            all - rebuilt
        );
    }
}
