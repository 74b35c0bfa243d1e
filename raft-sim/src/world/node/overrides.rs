//! Members unlike the others: with limits, timeouts, stores or machines of their own, and those
//! whose disk or machine hangs without an error.

use raft_core::{LogIndex, NodeId, Term};

use crate::{
    process::{BootRefused, Input, Told, erased::Running},
    schedule::{
        Fault, Operation, Schedule,
        driver::ROOMY,
        plan::Plan,
        strike::{Demand, Hanging, LogBytes, Oddity, Tuning},
    },
    units::Ns,
    world::{
        Event, World, feeding::Fed, node::host::Host, queue::Class, seats::Seat, supply::Supply,
    },
};

/// Bytes of an entry in a store beside its payload.
const HEAD: usize = 32;
/// It hangs until somebody does something about it.
const FOR_GOOD: Ns = Ns::MAX;

/// What is special about one member.
#[derive(Debug, Default)]
pub(crate) struct Special {
    /// The plan that its process is started with, if not everybody's.
    plan: Option<Box<Plan>>,
    /// Its machine is on disk.
    pub(crate) durable_machine: bool,
    /// Entries that its durable machine was told to skip.
    pub(crate) skipped: Vec<LogIndex>,
    /// Its disk was emptied in this life.
    pub(crate) emptied: bool,
    /// Its machine was made from a snapshot without data.
    pub(crate) hollow_machine: bool,
    /// If its installs fail at first: the last one that did.
    failed_install: Option<LogIndex>,
    /// Its store drops nothing.
    pub(crate) keeps_all: bool,
    /// Its store is full at so many bytes of log; 0 for never.
    store_bytes: u64,
    pub(crate) no_label: bool,
    pub(crate) no_marks: bool,
    /// It may not campaign of its own accord.
    pub(crate) passive: bool,
    /// An operator said that it may not lead.
    pub(crate) barred: bool,
    /// Commit indexes and when it came to know them; only in strict runs.
    pub(crate) commits: Vec<(Ns, LogIndex)>,
    /// Reads of its disk that are on their way: how often each was asked for, and since when.
    pub(crate) reading: Vec<(u64, u32, Ns)>,
    /// What passed between it and each peer while it led.
    pub(crate) fed: Vec<Fed>,
    /// When it came to its role.
    pub(crate) role_since: Ns,
    /// Starts since it last took a snapshot.
    pub(crate) restarts: u64,
    /// Options of its own.
    pub(crate) tuning: Tuning,
    /// In which term it last told somebody to campaign, and where its log ended then.
    pub(crate) called: Option<(Term, LogIndex)>,
    /// Entries sent to each peer.
    pub(crate) sent: Vec<u64>,
    /// Snapshots that it wanted brought to peers in this boot.
    pub(crate) supplies: Vec<Supply>,
    /// At so many looks in a row it left a voter without a snapshot, and served others.
    pub(crate) voter_waited: u8,
    /// What the world knows of its part in the group.
    pub(crate) seat: Seat,
    /// If its disk is lost, it is started with another before anybody is told.
    pub(crate) hasty: bool,
    /// It was asked for a snapshot of at least this index, and took none yet.
    pub(crate) owes_snapshot: Option<LogIndex>,
    disk_hangs_until: Ns,
    machine_hangs_until: Ns,
    /// The longest that it ever hangs, in all.
    pub(crate) longest_hang: Ns,
    /// Its machine fails at the next command.
    breaks: bool,
    /// Its machine failed alone.
    pub(crate) broken: bool,
    /// Its own limits of the log in bytes.
    pub(crate) log_bytes: Option<LogBytes>,
    /// An operator takes that for the command's fault.
    pub(crate) mistaken: bool,
    /// An operator put it back into service in this boot, which its disk may not say yet.
    pub(crate) back_in_service: bool,
    /// All is mended but this one, and the others must do without it.
    pub(crate) useless: bool,
}

impl Special {
    /// What `schedule` says of node `id`.
    pub(crate) fn of(schedule: &Schedule, id: u64, operable: bool) -> Self {
        let mut special = Self::default();
        for timed in &schedule.faults {
            let Fault::Unlike { node, how } = &timed.fault else { continue };
            if *node != id || !operable {
                continue;
            }
            match how {
                Oddity::Smaller { by } => {
                    let plan = special.plan.get_or_insert_with(|| Box::new(schedule.plan.clone()));
                    make_smaller(plan, (*by).max(1));
                }
                Oddity::Timeouts { percent } => {
                    let plan = special.plan.get_or_insert_with(|| Box::new(schedule.plan.clone()));
                    let knobs = &mut plan.knobs;
                    let scale = |ns: Ns| (ns / 100).saturating_mul(u64::from(*percent)).max(1);
                    knobs.election_ns = scale(knobs.election_ns);
                    knobs.election_jitter_ns = scale(knobs.election_jitter_ns);
                    knobs.heartbeat_ns = scale(knobs.heartbeat_ns);
                }
                Oddity::LogBytes(limits) => special.log_bytes = Some(*limits),
                Oddity::DurableMachine => special.durable_machine = true,
                Oddity::KeepsAll => special.keeps_all = true,
                Oddity::SmallStore { bytes } => special.store_bytes = (*bytes).max(1),
                Oddity::TellsNoLabel => special.no_label = true,
                Oddity::ForgetsMarks => special.no_marks = true,
                Oddity::Tuned(tuning) => special.tuning = *tuning,
                Oddity::FailsInstalls => special.failed_install = Some(LogIndex::ZERO),
                Oddity::ComesUnannounced => special.hasty = true,
            }
        }
        special
    }

    /// Whether this attempt to install the snapshot of `index` fails.
    pub(crate) fn install_fails(&mut self, index: LogIndex) -> bool {
        self.failed_install.as_mut().is_some_and(|last| core::mem::replace(last, index) != index)
    }

    /// Whether its disk or its machine hangs until somebody replaces it.
    pub(crate) const fn hangs_for_good(&self) -> bool {
        self.disk_hangs_until == FOR_GOOD || self.machine_hangs_until == FOR_GOOD
    }

    /// A machine that is made anew works, whatever was to last. Before all is mended nobody is
    /// done without: what hangs then may be mended yet.
    pub(crate) const fn machine_replaced(&mut self) {
        if core::mem::replace(&mut self.broken, false) {
            self.useless = self.useless && self.hangs_for_good();
        }
    }

    /// Whether its disk or its machine hangs.
    pub(crate) const fn hangs(&self, now: Ns) -> bool {
        self.disk_hangs(now) || self.machine_hangs_until > now
    }

    pub(crate) const fn disk_hangs(&self, now: Ns) -> bool {
        self.disk_hangs_until > now
    }

    /// Whatever hangs goes on, or was replaced.
    pub(crate) const fn end_hangs(&mut self) {
        self.disk_hangs_until = 0;
        self.machine_hangs_until = 0;
    }

    /// The plan that its process is started with.
    pub(crate) fn plan<'a>(&'a self, of_all: &'a Plan) -> &'a Plan {
        self.plan.as_deref().unwrap_or(of_all)
    }
}

fn make_smaller(plan: &mut Plan, by: u32) {
    let knobs = &mut plan.knobs;
    for count in [
        &mut knobs.inflight_messages,
        &mut knobs.append_entries,
        &mut knobs.persist_inflight,
        &mut knobs.apply_inflight,
    ] {
        *count = (*count / by).max(1);
    }
    for bytes in [&mut knobs.inflight_bytes, &mut knobs.append_bytes, &mut knobs.tail_bytes] {
        *bytes = (*bytes / u64::from(by)).max(64);
    }
}

impl World<'_> {
    /// A process of node `n`, started from what its disk holds now. A driver that is told that
    /// something is missing looks it up.
    pub(crate) fn process_from_disk(&self, n: usize) -> Result<Running, BootRefused> {
        let (start, host) = (self.start_of(n), &self.hosts[n]);
        let special = &host.special;
        let machine = (host.machine.applied(), &special.skipped[..]);
        let told = Told {
            machine: special.durable_machine.then_some(machine),
            // To go on without a majority it must be looked up.
            no_label: special.no_label && !self.recovering.is_planned(),
            no_marks: special.no_marks,
            words: host.disk.words.as_ref(),
            emptied: special.emptied,
            log_bytes: special.log_bytes,
            tuning: special.tuning,
            group: special.plan.is_some().then_some(&self.schedule.plan),
        };
        let booted = (self.family.boot_as)(&self.kind, &start, &told);
        if !told.no_marks || booted.is_ok() {
            return booted;
        }
        (self.family.boot_as)(&self.kind, &start, &Told { no_marks: false, ..told })
    }

    /// The driver of node `n` tells whether its store has room.
    pub(crate) fn measure_store(&mut self, n: usize) {
        let host = &self.hosts[n];
        let room = host.special.store_bytes;
        if room == 0 || host.process.is_none() {
            return;
        }
        let bytes: usize = host.disk.image.entries.iter().map(|e| e.payload.len() + HEAD).sum();
        let level = if bytes as u64 > room { 0 } else { ROOMY };
        if level != host.capacity {
            self.hosts[n].capacity = level;
            self.step(n, Input::Operate(Operation::Capacity { level }), None);
        }
    }

    /// The disk or the machine of node `n` hangs for so long; 0 for good.
    pub(crate) fn hang(&mut self, n: usize, what: Hanging, for_ns: Ns) -> bool {
        let until = if for_ns == 0 { FOR_GOOD } else { self.watch.now.saturating_add(for_ns) };
        let special = &mut self.hosts[n].special;
        let hangs = match what {
            Hanging::Disk => &mut special.disk_hangs_until,
            Hanging::Machine => &mut special.machine_hangs_until,
        };
        *hangs = until.max(*hangs);
        special.longest_hang =
            special.longest_hang.saturating_add(if for_ns == 0 { FOR_GOOD } else { for_ns });
        self.hosts[n].process.is_some()
    }

    /// Puts off `event` of node `n` if what it waits for hangs.
    pub(crate) fn put_off(&mut self, n: usize, what: Hanging, event: Event) -> Option<Event> {
        let special = &self.hosts[n].special;
        let until = match what {
            Hanging::Disk => special.disk_hangs_until,
            Hanging::Machine => special.machine_hangs_until,
        };
        if until <= self.watch.now {
            return Some(event);
        }
        // What hangs for good hangs until all is mended. Writes and applies are asked for again then,
        // and nobody remembers a piece of a snapshot.
        if until < FOR_GOOD {
            self.push(until, Class::Storage, n as u64, 0, event);
        } else if self.in_chaos() && matches!(event, Event::Piece { .. }) {
            self.push(self.heals_at().saturating_add(1), Class::Storage, n as u64, 0, event);
        }
        None
    }

    /// Until when reads of node `n` wait for a disk that hangs for a while.
    pub(crate) fn reads_hang_until(&self, n: usize) -> Option<Ns> {
        let until = self.hosts[n].special.disk_hangs_until;
        let hangs = until > self.watch.now && until < FOR_GOOD && self.in_chaos();
        (hangs && self.strict.demands(Demand::Endurance)).then(|| until.min(self.heals_at()))
    }

    /// The machine of node `n` fails at its next command, and no other does.
    pub(crate) fn break_machine(&mut self, n: usize, mistaken: bool) -> bool {
        let up = self.hosts[n].process.is_some() && self.kind.promises.operable;
        self.hosts[n].special.breaks |= up;
        self.hosts[n].special.mistaken = mistaken;
        up
    }

    /// Whether the machine of node `n` fails here, alone.
    pub(crate) fn breaks_alone(&mut self, n: usize, command: bool) -> bool {
        let special = &mut self.hosts[n].special;
        let breaks = command && core::mem::take(&mut special.breaks);
        special.broken |= breaks;
        breaks
    }

    /// All is mended, except what was to last: one member's disk or machine, if the others are a
    /// quorum without it. Nobody does anything about that one.
    pub(crate) fn leave_one_useless(&mut self) {
        for n in 0..self.hosts.len() {
            let special = &self.hosts[n].special;
            let lasting = special.hangs_for_good() || special.broken;
            // A newcomer that cannot work would be removed again, and never ends its addition.
            let counts = self.newest_voters().contains(&self.hosts[n].id);
            let stays = counts && !self.hosts[n].outside && !self.replacing.is_of(n);
            // Nor may it lead where a command is to be skipped: only who failed there can ask for that.
            let alone = special.broken && !special.mistaken && !self.poison.is_open();
            let alone = alone && self.strict.demands(Demand::Endurance);
            let spared =
                lasting && stays && self.do_without(n) && (alone || !self.poison_is_open());
            let special = &mut self.hosts[n].special;
            special.breaks = false;
            if spared {
                special.useless = true;
                continue;
            }
            special.end_hangs();
            if core::mem::take(&mut special.broken) && self.hosts[n].process.is_some() {
                // An operator starts it anew, with a machine that works.
                self.crash(n, false);
            }
        }
    }

    /// The voters of the newest configuration that anybody holds.
    fn newest_voters(&self) -> &[NodeId] {
        let newest =
            self.hosts.iter().max_by_key(|host| (host.view.last.term, host.view.last.index));
        newest.map_or(&[], |host| &host.view.voters)
    }

    /// Whether the others are a quorum without node `n`, whoever's configuration counts, and hold
    /// whatever was committed.
    fn do_without(&self, n: usize) -> bool {
        let useful = |host: &Host| {
            !host.outside && !host.refused && !host.is_lost() && !host.special.useless
        };
        let id = self.hosts[n].id;
        // Who joins has no voice before a leader has brought it level; a founder has.
        let heard = |host: &Host| {
            let holds = host.disk.image.last() > LogIndex::ZERO;
            (holds || self.voters.contains(&host.id)) && !host.is_mute()
        };
        let sound = |node| {
            let at = self.place(node).map(usize::from);
            let counts = |host: &Host| useful(host) && heard(host);
            node != id && at.is_some_and(|at| counts(&self.hosts[at]))
        };
        self.hosts.iter().filter(|host| useful(host)).all(|host| {
            let view = &host.view;
            let voters = if view.voters.is_empty() { &self.voters } else { &view.voters };
            [voters, &view.outgoing].into_iter().all(|half| {
                // Beside witnesses one disk may be all there is.
                let data =
                    half.iter().all(|node| view.members.is_empty() || view.members.contains(node));
                let left = half.iter().filter(|node| sound(**node)).count();
                half.is_empty() || (data && left * 2 > half.len())
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_got_a_new_machine_is_done_without_only_where_its_disk_hangs_when_all_is_mended() {
        for (useless, disk_hangs_until, then) in
            [(false, FOR_GOOD, false), (true, FOR_GOOD, true), (true, 0, false)]
        {
            let mut sut = Special { broken: true, useless, disk_hangs_until, ..Special::default() };
            sut.machine_replaced();
            assert_eq!((sut.broken, sut.useless), (false, then));
        }
    }
}
