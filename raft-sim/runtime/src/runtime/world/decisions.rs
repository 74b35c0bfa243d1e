//! Follows the decisions of the engines: counts them as coverage points, adds them to the trace, and lets
//! the operator read those that are logged.

use core::mem;

use raft_core::server::Remark;
use raft_runtime::{
    Error,
    engine::{Decided, Decision, Engine, Event, FailureKind, Level, SeatStep},
    store::StoreError,
};

use super::World;
use crate::{
    evidence::{Evidence, Prompt, Topic},
    oracle::{Details, Part, Subject, coverage::Point},
    runtime::Application,
};

/// The decisions of one engine that the world has not taken yet, each with the input that led to it.
pub(super) struct Decisions {
    /// The latest input since the engine's last turn.
    prompt: Prompt,
    made: Vec<(Prompt, Decided)>,
}

impl Default for Decisions {
    fn default() -> Self {
        Self { prompt: Prompt::Start, made: Vec::new() }
    }
}

impl Decisions {
    /// Notes the next input, which comes from the server `peer` if there is one.
    pub(super) const fn on_event(&mut self, event: &Event, peer: Option<u64>) {
        self.prompt = match event {
            Event::Sent { .. } => return,
            Event::Received { .. } => Prompt::Message { from: peer },
            Event::Finished(_) => Prompt::Work,
            Event::Closed { .. } | Event::NotAccepted { .. } => Prompt::Disconnected,
            _ => Prompt::Connected,
        };
    }

    pub(super) fn collect(&mut self, engine: &mut Engine) {
        while let Some(decided) = engine.take_decision() {
            self.made.push((self.prompt, decided));
        }
    }

    fn end_turn(&mut self, engine: &mut Engine) -> Vec<(Prompt, Decided)> {
        self.collect(engine);
        self.prompt = Prompt::TimerOrCall;
        mem::take(&mut self.made)
    }
}

/// Returns the kind of `decision`.
const fn point_of(decision: &Decision) -> Point {
    macro_rules! or_namesake {
        ($($pattern:pat => $point:ident,)+ ; $($name:ident)+) => {
            match decision {
                $($pattern => Point::$point,)+
                $(Decision::$name { .. } => Point::$name,)+
            }
        };
    }

    use Decision as D;
    or_namesake! {
        D::ClusterInitialised => ClusterCreated,
        D::Stopped { .. } => StoppedWithError,
        D::ConnectionFailed { kind: FailureKind::Garbage, .. } => GarbageReceived,
        D::ConnectionFailed { kind: FailureKind::Slow, .. } => SlowConnection,
        D::ConnectionFailed { kind: FailureKind::Unauthenticated, .. } => UnauthenticatedConnection,
        D::ConnectionFailed { kind: FailureKind::Foreign, .. } => ForeignConnection,
        D::ConnectionFailed { kind: FailureKind::Excess, .. } => ExcessConnection,
        D::ConnectionFailed { kind: FailureKind::Ended, .. } => PeerDisconnected,
        D::SessionBegun { .. } => HandleOpenedSession,
        D::SessionOver { .. } => HandleLostSession,
        D::Server { remark: Remark::Exporting } => StateExported,
        D::Server { .. } => StatusLogged,
        D::StateUnwritable { .. } | D::SnapshotNotBuilt { .. } | D::SnapshotNotWritten { .. } => SnapshotNotTaken,
        D::SnapshotPanicked { .. } | D::SnapshotNotRemoved { .. } => SnapshotNotTaken,
        D::StatesCompared { .. } => ComparisonEnded,
        D::StatesDiffer { .. } | D::StatesAgree { .. } => VerdictChanged,
        D::DigestFailed { .. } | D::DigestUnstable | D::StateTooLarge => ComparisonImpossible,
        D::SeatChanged { step: SeatStep::Remove, .. } => LostDiskRemoved,
        D::SeatChanged { step: SeatStep::Add, .. } => NewDiskAdded,
        D::SeatChanged { step: SeatStep::Promote, .. } => NewDiskPromoted,
        D::ReplicaWaits { .. } | D::ReplicaLacksRole | D::ReplicaAwaitsHosts => ReplicaDelayed,
        D::ReplicaLacksBackup { .. } => ReplicaDelayed,
        ;
        EntryLimitIgnored RecordingSuspended BootstrapDelayed BootstrapAbandoned ClusterCreated
        BackupCorrupt JoinBegun JoinUnneeded JoinResumed JoinDelayed JoinedAsLearner JoinedAsVoter
        ReturnBegun OtherDiskIsMember ClusterReplaced SecondCluster RetirementBegun TimeoutsAdopted
        SettingsIgnored PeersIgnored PeerConnected PeerDisconnected FrameLimitsDiffer MessageRejected
        RequestForbidden RequestRefused MachineStopped CommandUnreadable SnapshotTransferFailed
        SnapshotCorrupt LeaderSlow DiskLow DiskFreed DirectoryGone EntriesCorrupt EntriesFromSnapshot
        EntriesDiscarded EntriesRepaired DamageFound DiskCountsAsLost RoleLearned FilesSetAside
        RemovedDuringRepair RepairFailed RoleRegained PeerDamaged RebuildAllowed RoleForgotten
        GroupPlaced HostsExcused GroupUnlisted LeadershipRequested LeadershipReturned KeyedWriteTaken
        ReplyRepeated ReaderWaits EventsSent CalendarAdvanced
        RepairDelayed PeerRepaired CatalogueAsked CatalogueRead ReplicaStarted ReplicaRemovedEarly
        ReplicaRolledBack ReplicaLost ReplicaGivenUp ReplicaSuspended ReplicaDoomed ReplicaBarred
        ReplicaStopped OtherGenerationHeard ClaimIgnored
    }
}

/// Adds the peer, entry or session that `decision` names to `subject`.
fn add_parts(decision: &Decision, subject: &mut Subject) {
    use Decision as D;
    match decision {
        D::BootstrapAbandoned { member: node }
        | D::JoinBegun { member: node }
        | D::SecondCluster { rival: node }
        | D::PeerConnected { peer: node }
        | D::PeerDisconnected { peer: node }
        | D::MessageRejected { from: node }
        | D::LeaderSlow { successor: node, .. }
        | D::EntriesFromSnapshot { supplier: node }
        | D::RoleLearned { from: node, .. }
        | D::PeerDamaged { peer: node, .. }
        | D::RebuildAllowed { peer: node }
        | D::RoleForgotten { peer: node }
        | D::SeatChanged { peer: node, .. }
        | D::RepairDelayed { peer: node, .. }
        | D::PeerRepaired { peer: node }
        | D::LeadershipRequested { leader: node }
        | D::LeadershipReturned { to: node }
        | D::ReplicaRolledBack { leader: node }
        | D::OtherGenerationHeard { from: node }
        | D::ClaimIgnored { peer: node } => node.add_to(subject),
        D::CommandUnreadable { index }
        | D::EntriesCorrupt { first: index, .. }
        | D::EntriesDiscarded { first: index } => index.add_to(subject),
        D::SessionBegun { session } => session.add_to(subject),
        D::SessionOver { session, .. } => {
            Topic::Session.add_to(subject);
            session.add_to(subject);
        }
        _ => {}
    }
}

/// Returns the error of the store that `decision` reports.
fn store_error(decision: &Decision) -> Option<&StoreError> {
    use Decision as D;
    match decision {
        D::DamageFound { error }
        | D::EntriesCorrupt { error, .. }
        | D::BackupCorrupt { error }
        | D::SnapshotNotWritten { error, .. }
        | D::SnapshotNotRemoved { error }
        | D::SnapshotTransferFailed { error }
        | D::Stopped { error: Error::Store(error) }
        | D::RepairFailed { error: Error::Store(error) }
        | D::ReplicaStopped { error: Error::Store(error) }
        | D::ReplicaLacksBackup { error: Error::Store(error) } => Some(error),
        _ => None,
    }
}

impl<A: Application> World<'_, A> {
    /// Counts and returns the decisions of the turn that the engine on `host` has just taken.
    pub(super) fn count_decisions(&mut self, host: usize) -> Vec<(Prompt, Decided)> {
        let Some(process) = &mut self.hosts[host].process else { return Vec::new() };
        let made = process.decisions.end_turn(&mut process.engine);

        for (_, Decided { decision, group, .. }) in &made {
            self.count(point_of(decision));
            match decision {
                Decision::EntriesCorrupt { .. } => self.on_corrupt_entries_noticed(host),
                Decision::EntriesRepaired => self.servers[host].awaits_entries = false,
                Decision::LeadershipRequested { .. } if let Some(name) = group => {
                    self.on_leadership_requested(host, name);
                }
                _ => {}
            }
        }
        made
    }

    /// Adds decisions of the engine on `host` to the trace, except those that the steps of its nodes show.
    pub(super) fn trace_decisions(&mut self, host: usize, made: Vec<(Prompt, Decided)>) {
        for (after, decided) in made {
            if let Decision::Server { remark: Remark::Role { .. } | Remark::Members(_) } =
                decided.decision
            {
                continue;
            }

            self.watch.note(|| {
                let mut about =
                    Box::new(Subject { group: decided.group.clone(), ..Subject::default() });
                self.servers.get(host).map(|server| server.id).add_to(&mut about);
                add_parts(&decided.decision, &mut about);

                let process = self.hosts[host].name.clone();
                let point = point_of(&decided.decision);
                Evidence::Decided { process, point, after, text: decided.to_string(), about }
            });
        }
    }

    /// Handles a decision that the process on `host` has written to its log.
    pub(super) fn on_log(&mut self, host: usize, level: Level, decided: &Decided) {
        let decision = &decided.decision;
        if let Some(server) = self.servers.get_mut(host) {
            if let Some(error) = store_error(decision) {
                server.read_damage_report(error);
            }
            if let Decision::RemovedDuringRepair
            | Decision::BootstrapAbandoned { .. }
            | Decision::FilesSetAside { is_member: false, .. } = decision
            {
                server.replacement.on_removal_reported();
            }
        }

        let is_lost = match decision {
            // A dial to a server that has not started yet times out in its handshake.
            Decision::ConnectionFailed { kind: FailureKind::Slow, was_open, .. } => *was_open,
            Decision::ConnectionFailed { .. } => true,
            _ => false,
        };
        if level == Level::Error || is_lost {
            let name = &self.hosts[host].name;
            let details =
                || Details::named(point_of(decision).name(), format!("{name}: {decided}"));
            self.ledger.lock().on_failure(details);
        }
    }
}
