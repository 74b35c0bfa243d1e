//! The commands that complete the work of a slow driver: applying, reading and handling snapshots.

use raft_cluster::script::{Shipping, Speeds};
use raft_core::LogIndex;

use super::{Halt, PlayResult, Player, host_index};
use crate::{
    process::Input,
    world::{Event, node::host::ApplyWork},
};

/// The kinds of work that wait for a command on one server.
#[derive(Clone, Copy, Default)]
pub(super) struct SlowWork {
    apply: bool,
    fetch: bool,
    snapshot: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Work {
    Apply,
    Fetch,
    Snapshot,
}

impl Player<'_, '_> {
    pub(super) fn drive(&mut self, nodes: &[u64], speeds: Speeds) -> PlayResult {
        if speeds.slow_apply.or(speeds.slow_fetch).or(speeds.slow_snapshot).is_some() {
            self.set_slow_work(nodes, speeds)?;
        }
        if let Some(is_slow) = speeds.slow_disk {
            for id in nodes {
                self.servers[host_index(*id)].auto_disk = !is_slow;
            }
        }
        Ok(())
    }

    /// Sets all speeds but that of the disk, and completes the work that no longer waits.
    fn set_slow_work(&mut self, nodes: &[u64], speeds: Speeds) -> PlayResult {
        self.with_work(|player| {
            for id in nodes {
                let slow = &mut player.servers[host_index(*id)].slow;
                slow.apply = speeds.slow_apply.unwrap_or(slow.apply);
                slow.fetch = speeds.slow_fetch.unwrap_or(slow.fetch);
                slow.snapshot = speeds.slow_snapshot.unwrap_or(slow.snapshot);
            }
            Ok(())
        })
    }

    /// Returns the node and the kind of the work that `event` completes, unless the node has
    /// restarted since.
    fn work_of(&self, event: &Event) -> Option<(usize, Work)> {
        let (node, boot, work) = match *event {
            Event::ApplyDone { node, boot, .. } => (node, boot, Work::Apply),
            Event::ReadDone { node, boot, .. } => (node, boot, Work::Fetch),
            Event::SnapshotDone { node, boot, .. } => (node, boot, Work::Snapshot),
            _ => return None,
        };
        self.world.is_current_boot(node.into(), boot).then_some((node.into(), work))
    }

    pub(super) fn waits_for_command(&self, event: &Event) -> bool {
        self.work_of(event).is_some_and(|(n, work)| match work {
            Work::Apply => self.servers[n].slow.apply,
            Work::Fetch => self.servers[n].slow.fetch,
            Work::Snapshot => self.servers[n].slow.snapshot,
        })
    }

    /// Removes the newest pending `work` of `id`.
    fn take_work(&mut self, id: u64, work: Work) -> Result<Event, Halt> {
        self.require_up(id)?;
        let at =
            self.work.iter().rposition(|event| self.work_of(event) == Some((host_index(id), work)));
        let event = at.and_then(|at| self.work.remove(at));
        event.ok_or(Halt::Unsimulated("a report of work that is not pending"))
    }

    /// Lets the state machine of `id` apply its queue up to `index`.
    pub(super) fn apply(&mut self, id: u64, index: LogIndex) -> PlayResult {
        let n = host_index(id);
        loop {
            let event = self.take_work(id, Work::Apply)?;
            self.end_batch_at(n, index);
            self.dispatch_and_finish(n, event)?;

            let applied = self.world.hosts[n].machine.applied();
            if applied == index {
                return Ok(());
            } else if applied > index {
                return Err(Halt::Unsimulated("a false report of the applied index"));
            }
        }
    }

    /// Moves the entries after `index` out of the batch that node `n` is applying.
    fn end_batch_at(&mut self, n: usize, index: LogIndex) {
        let queue = &mut self.world.hosts[n].apply_queue;
        let Some(ApplyWork::Apply { entries, first_ticket, skipped }) = queue.front_mut() else {
            return;
        };

        let kept = entries.partition_point(|entry| entry.position.index <= index);
        if (1..entries.len()).contains(&kept) {
            let rest = ApplyWork::Apply {
                entries: entries.split_off(kept),
                first_ticket: first_ticket.map(|ticket| ticket + kept as u64),
                skipped: *skipped,
            };
            queue.insert(1, rest);
        }
    }

    /// Completes the newest pending log read of `id`.
    pub(super) fn complete_read(&mut self, id: u64) -> PlayResult {
        let event = self.take_work(id, Work::Fetch)?;
        self.dispatch_and_finish(host_index(id), event)
    }

    /// Completes the newest snapshot that `id` is taking, or reports that it `fails`.
    pub(super) fn complete_snapshot(&mut self, id: u64, fails: bool) -> PlayResult {
        let n = host_index(id);
        let event = self.take_work(id, Work::Snapshot)?;
        match event {
            Event::SnapshotDone { id, .. } if fails => self.with_work(|player| {
                player.world.event_code = event.code();
                player.world.begin("snapshot-done", n);
                player.world.step(n, Input::SnapshotFailed { id }, None);
                player.end_event()
            }),
            _ => self.dispatch_and_finish(n, event),
        }
    }

    /// Ends the newest transfer of a snapshot from `from` to `to`.
    pub(super) fn ship_newest(&mut self, from: u64, to: u64, outcome: Shipping) -> PlayResult {
        let link = (host_index(from), host_index(to));
        let at = self
            .transfers
            .iter()
            .rposition(|transfer| (transfer.from.into(), transfer.to.into()) == link);
        let why = || Halt::NoMatch(format!("no snapshot is in flight from n{from} to n{to}"));
        self.ship(at.ok_or_else(why)?, outcome)
    }

    /// Ends the snapshot transfer at position `at`.
    pub(super) fn ship(&mut self, at: usize, outcome: Shipping) -> PlayResult {
        let mut transfer = self.transfers.remove(at);
        let from = usize::from(transfer.from);
        let last_old_write = self.world.hosts[from].disk.sequence;

        match outcome {
            Shipping::Lost => {}
            Shipping::Delivered | Shipping::Unreported => {
                // A sender never learns of the arrival of a copy.
                transfer.copy |= outcome == Shipping::Unreported;
                self.dispatch_and_finish(
                    transfer.to.into(),
                    Event::SnapshotArrives(Box::new(transfer)),
                )?;
            }
            Shipping::Overloaded | Shipping::Failed => {
                let is_overloaded = outcome == Shipping::Overloaded;
                if self.world.on_transfer_failed(
                    transfer.from,
                    transfer.boot,
                    transfer.id,
                    is_overloaded,
                ) {
                    self.end_event()?;
                }
            }
        }
        self.finish_work(from, last_old_write)
    }
}
