//! Creates the cluster, stops and starts servers, and edits the contents of their disks.

use raft_core::{
    BootState, Configuration, HardState, Incarnation, Input, LogPosition, Output, SnapshotMeta,
};

use super::world::{Line, World, fresh_disk};
use crate::{
    Error, Image, Server,
    script::{
        step::{BootChanges, OptionChanges, Setup, Speeds},
        words,
    },
};

impl World {
    pub(super) fn create(&mut self, setup: &Setup) -> Result<(), Error> {
        for id in setup.configuration.members() {
            self.add(id.0, setup.configuration.clone(), setup.options.clone())?;
        }
        for id in &setup.blank {
            self.add(*id, Configuration::default(), setup.options.clone())?;
        }

        for server in &mut self.cluster.servers {
            set_speeds(server, setup.speeds);
        }
        for id in self.cluster.ids() {
            self.boot(id, |_| ())?;
        }
        Ok(())
    }

    pub(super) fn drive(&mut self, nodes: &[u64], speeds: Speeds) -> Result<(), Error> {
        for &id in nodes {
            set_speeds(self.cluster.server_mut(id)?, speeds);
            self.resume_applying(id)?;
        }
        Ok(())
    }

    /// Completes the work that has waited for the state machine of `id`, unless that state machine is
    /// still slow or has failed.
    fn resume_applying(&mut self, id: u64) -> Result<(), Error> {
        let server = self.cluster.server(id)?;
        let last = match server.lane.back() {
            Some(Output::Apply(apply)) => apply.last(),
            Some(Output::InstallSnapshot(meta)) => meta.index(),
            _ => return Ok(()),
        };

        if server.slow_apply
            || server.node.apply_halted().is_some()
            || last <= server.node.applied()
        {
            return Ok(());
        }
        self.step(id, Input::Applied(last))
    }

    pub(super) fn boot_with(&mut self, id: u64, changes: &BootChanges) -> Result<(), Error> {
        self.cluster.forget_disk(id);
        if changes.is_wiped {
            self.memo(id).last_ack = None;
        }

        let server = self.cluster.server_mut(id)?;
        server.crash(0)?;
        if changes.is_wiped {
            server.disk = fresh_disk(id, true);
            server.blank = true;
        }

        override_hard_state(&mut server.disk.hard, changes);
        if let Some((at, members)) = changes.snapshot.clone() {
            let settings = server.options.settings();
            let meta = SnapshotMeta::empty(at, members, settings, server.options.machine_id);
            server.disk.snapshot = Some(Image::without_data(meta));
            server.disk.log.clear();
        }
        if let Some(log) = &changes.log {
            let entries = log.after(server.disk.base().index)?;
            server.disk.log.clear();
            for at in entries.iter() {
                let entry = self.appended.get(&at.position).unwrap_or(at.entry);
                server.disk.log.push((at.position, entry.clone()));
            }

            // The script has replaced the log, so the log positions recorded in the hard state no
            // longer apply.
            server.disk.hard.committed = LogPosition::ZERO;
            server.disk.hard.marker = LogPosition::ZERO;
        }
        changes.options.apply(&mut server.options)?;

        self.start(id, |boot| {
            boot.applied = changes.applied.unwrap_or(boot.applied);
            boot.first = changes.first.unwrap_or(boot.first);
            boot.last = changes.last.unwrap_or(boot.last);
            if let Some(runs) = &changes.runs {
                boot.terms.clone_from(runs);
            }
        })
    }

    pub(super) fn restart(&mut self, id: u64, options: &OptionChanges) -> Result<(), Error> {
        options.apply(&mut self.cluster.server_mut(id)?.options)?;
        self.start(id, |_| ())
    }

    fn start(&mut self, id: u64, change: impl FnOnce(&mut BootState)) -> Result<(), Error> {
        if self.boot(id, change)? {
            let disk = &self.cluster.server(id)?.disk;
            let text =
                format!("n{id} recover{} last={}", words::hard_state(&disk.hard), disk.last());
            self.print_line(Line { kind: "recover", text });
            self.drain(id)?;
        }
        Ok(())
    }

    /// Stops server `id`. The first `keep` of its pending writes survive.
    pub(super) fn lose_power(&mut self, id: u64, keep: u64) -> Result<(), Error> {
        self.node(id)?;

        let kept = usize::try_from(keep).unwrap_or(usize::MAX);
        let lost = self.cluster.server_mut(id)?.crash(kept)?;
        if lost > 0 {
            let writes = if lost == 1 { "write" } else { "writes" };
            self.print_line(Line { kind: "recover", text: format!("n{id} loses {lost} {writes}") });
        }
        Ok(())
    }
}

fn set_speeds(server: &mut Server, speeds: Speeds) {
    server.slow_disk = speeds.slow_disk.unwrap_or(server.slow_disk);
    server.slow_apply = speeds.slow_apply.unwrap_or(server.slow_apply);
    server.slow_reads = speeds.slow_fetch.unwrap_or(server.slow_reads);
    server.slow_takes = speeds.slow_snapshot.unwrap_or(server.slow_takes);
}

fn override_hard_state(hard: &mut HardState, changes: &BootChanges) {
    hard.term = changes.term.unwrap_or(hard.term);
    hard.vote = changes.vote.unwrap_or(hard.vote);
    hard.promise_ns = changes.promise.unwrap_or(hard.promise_ns);
    hard.incarnation = changes.life.map_or(hard.incarnation, Incarnation);
    hard.mark = changes.mark.unwrap_or(hard.mark);
    hard.cluster = changes.cluster.unwrap_or(hard.cluster);
}
