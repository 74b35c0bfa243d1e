//! A store with a format of its own: one file of checksummed records, and a file for each snapshot.

use std::{cell::RefCell, rc::Rc};

use bytes::{Buf, BufMut, Bytes};
use raft_core::{chunk::SnapshotDigest, *};
use raft_sim::embed::{File, Host};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};

use crate::{Mistake, Result};

pub(crate) fn put(out: &mut Vec<u8>, field: &[u8]) {
    out.put_u32(field.len() as u32);
    out.put_slice(field);
}

pub(crate) fn take(bytes: &mut Bytes) -> Option<Bytes> {
    let len = bytes.try_get_u32().ok()? as usize;
    (len <= bytes.len()).then(|| bytes.split_to(len))
}

/// One atomic change of the store.
#[derive(Clone, Default)]
pub(crate) struct Record {
    /// A snapshot, with its stage or 0.
    pub(crate) snapshot: Option<(u64, SnapshotMeta)>,
    truncate_from: Option<LogIndex>,
    entries: Entries,
    hard: Option<HardState>,
}

impl Record {
    pub(crate) fn of(write: &Persist) -> Self {
        let snapshot = write.snapshot();
        let empties_log = snapshot.is_some_and(|snapshot| !snapshot.keep_log);
        Self {
            snapshot: snapshot.map(|it| (it.stage.map_or(0, |stage| stage.0), it.meta.clone())),
            truncate_from: if empties_log { Some(LogIndex(1)) } else { write.truncate_from() },
            entries: write.entries.clone(),
            hard: write.hard_state().cloned(),
        }
    }

    pub(crate) fn of_snapshot(stage: u64, meta: SnapshotMeta) -> Self {
        Self { snapshot: Some((stage, meta)), ..Self::default() }
    }

    fn encode(&self) -> Vec<u8> {
        self.encode_in_batch(true)
    }

    /// The first record of a batch proves that all before it were synced. The others, which a power
    /// loss can keep without their predecessors, have their checksum inverted.
    fn encode_in_batch(&self, is_first: bool) -> Vec<u8> {
        let (mut body, mut entries) = (Vec::new(), Vec::new());
        wire::encode_entries(&self.entries, &mut entries);
        body.put_u64(self.snapshot.as_ref().map_or(0, |(stage, _)| *stage));
        body.put_u64(self.truncate_from.unwrap_or_default().0);
        put(&mut body, &self.snapshot.as_ref().map(|(_, meta)| meta.encode()).unwrap_or_default());
        put(&mut body, &self.hard.as_ref().map(HardState::encode).unwrap_or_default());
        body.extend(entries);

        let digest = SnapshotDigest::of(&body);
        let checksum = if is_first { digest } else { !digest };
        let mut record = checksum.to_be_bytes().to_vec();
        put(&mut record, &body);
        record
    }

    /// Takes a valid record from `bytes`. Returns its body, and whether it is the first of a batch.
    fn take_body(bytes: &mut Bytes) -> Option<(Bytes, bool)> {
        let checksum = bytes.try_get_u64().ok()?;
        let body = take(bytes).filter(|body| !body.is_empty())?;
        let digest = SnapshotDigest::of(&body);
        (checksum == digest || checksum == !digest).then_some((body, checksum == digest))
    }

    /// Returns whether a later batch follows the invalid record at the start of `rest`.
    fn is_corrupt(rest: &Bytes) -> bool {
        (1..rest.len()).any(|at| matches!(Self::take_body(&mut rest.slice(at..)), Some((_, true))))
    }

    /// Takes the first record from `file`, unless that is torn.
    fn decode(file: &mut Bytes) -> Option<Self> {
        let mut rest = file.clone();
        let (mut body, _) = Self::take_body(&mut rest)?;

        *file = rest;
        let (stage, from) = (body.get_u64(), body.get_u64());
        Some(Self {
            snapshot: SnapshotMeta::decode(take(&mut body)?).ok().map(|meta| (stage, meta)),
            truncate_from: (from > 0).then_some(LogIndex(from)),
            hard: HardState::decode(take(&mut body)?).ok(),
            entries: wire::decode_entries(body).ok()?,
        })
    }
}

/// The durable contents of the store.
pub(crate) struct Image {
    hard: HardState,
    /// The snapshots that the records have named, oldest first.
    pub(crate) snapshots: Vec<(u64, SnapshotMeta)>,
    entries: Vec<(LogPosition, Entry)>,
}

impl Image {
    fn apply(&mut self, record: Record) {
        self.snapshots.extend(record.snapshot);
        self.snapshots.sort_by_key(|(_, meta)| meta.index());
        if let Some(from) = record.truncate_from {
            self.entries.retain(|(at, _)| at.index < from);
        }
        self.entries.extend(record.entries.iter().map(|at| (at.position, at.entry.clone())));
        self.hard = record.hard.unwrap_or_else(|| self.hard.clone());
    }

    pub(crate) fn boot(&self, boot_id: u64, seed: u64, mistake: Mistake) -> Boot {
        let mut snapshot = self.snapshots.last().map(|(_, meta)| meta.clone());
        let mut hard = self.hard.clone();
        if mistake == Mistake::KeepsOnlyTermAndVote {
            hard = HardState::new(hard.cluster, hard.group, hard.node, hard.incarnation);
            (hard.term, hard.vote) = (self.hard.term, self.hard.vote);
        }
        if let (Mistake::BootsWithInitialMembers, Some(meta)) = (mistake, &mut snapshot) {
            meta.configuration = self.snapshots[0].1.configuration.clone();
        }

        let log = self.entries.iter().map(|(at, entry)| (*at, entry));
        Boot::from_log(BootId(boot_id), seed, hard, Configuration::default(), snapshot, log)
    }

    pub(crate) fn read(&self, request: &ReadEntries, mistake: Mistake) -> Input {
        let id = request.id;
        let range = request.first..=request.last;
        let mut found: Vec<_> =
            self.entries.iter().filter(|(at, _)| range.contains(&at.index)).cloned().collect();
        if found.first().is_none_or(|(at, _)| at.index != request.first) {
            return Input::EntriesReadFailed { id, failure: FetchFailure::Compacted };
        }

        if mistake == Mistake::ReadsEntriesWithoutStamps {
            found.iter_mut().for_each(|(_, entry)| entry.stamp = 0);
        }
        Input::EntriesRead { id, entries: Entries::collect(found).unwrap() }
    }
}

pub(crate) enum Work {
    /// Make the record durable, and then pass the input to the node.
    Write(Box<Record>, Input),
    Compact(LogIndex),
}

pub(crate) struct Store {
    host: Host,
    mistake: Mistake,
    log: File,
    pub(crate) image: Rc<RefCell<Image>>,
}

impl Store {
    pub(crate) async fn open(host: Host, mistake: Mistake) -> Result<Self> {
        let log = host.create("log").await?;
        let contents = Bytes::from(log.read().await?);

        let incarnation =
            if mistake == Mistake::FixedIncarnation { 1 } else { host.incarnation().0 };
        let hard = HardState::new(ClusterId(0), GroupId(1), host.id(), Incarnation(incarnation));
        let mut image = Image { hard, snapshots: Vec::new(), entries: Vec::new() };
        let mut rest = contents.clone();
        while let Some(record) = Record::decode(&mut rest) {
            image.apply(record);
        }

        let valid = contents.len() - rest.len();
        let is_corrupt = match mistake {
            Mistake::RejectsTornTail => !rest.is_empty() && valid > 0,
            Mistake::TruncatesAtCorruption | Mistake::AppendsAfterTornTail => false,
            _ => Record::is_corrupt(&rest),
        };
        if is_corrupt {
            return Err("the log is corrupt".into());
        } else if !rest.is_empty() && (valid == 0 || mistake != Mistake::AppendsAfterTornTail) {
            log.set_len(valid as u64).await?;
        }
        if valid == 0 {
            let first = Record { hard: Some(image.hard.clone()), ..Record::default() };
            log.append(&first.encode()).await?;
        }
        if valid == 0 || mistake != Mistake::BootsWithoutSync {
            log.sync().await?;
        }
        host.sync_dir().await?;

        let newest = image.snapshots.last().map(|(stage, _)| snapshot_file(*stage));
        for name in host.list().await? {
            if name != "log" && Some(&name) != newest.as_ref() {
                host.remove(&name).await?;
            }
        }
        Ok(Self { host, mistake, log, image: Rc::new(RefCell::new(image)) })
    }

    /// Executes the `work` in order, with one sync for all records that are waiting.
    pub(crate) async fn serve(
        mut self,
        mut work: UnboundedReceiver<Work>,
        reports: UnboundedSender<Input>,
    ) -> Result {
        let mut batch = Vec::new();
        while work.recv_many(&mut batch, 64).await > 0 {
            let (mut records, mut inputs, mut compact) = (Vec::new(), Vec::new(), None);
            for work in batch.drain(..) {
                match work {
                    Work::Write(record, input) => {
                        records.push(*record);
                        inputs.push(input);
                    }
                    Work::Compact(index) => compact = Some(index),
                }
            }

            if self.mistake == Mistake::ReportsBeforeSync {
                records.iter().for_each(|record| self.image.borrow_mut().apply(record.clone()));
                inputs.drain(..).try_for_each(|input| reports.send(input))?;
                self.append(&records).await?;
            } else if !records.is_empty() {
                self.append(&records).await?;
                records.into_iter().for_each(|record| self.image.borrow_mut().apply(record));
                inputs.into_iter().try_for_each(|input| reports.send(input))?;
            }
            if let Some(index) = compact {
                self.compact(index).await?;
            }
        }
        Ok(())
    }

    async fn append(&self, records: &[Record]) -> Result {
        match (self.mistake, records) {
            (Mistake::SyncsHardStateSeparately, [record]) if record.snapshot.is_none() => {
                self.log.append(&Record { hard: None, ..record.clone() }.encode()).await?;
                self.log.sync().await?;
                let hard = Record { hard: record.hard.clone(), ..Record::default() };
                self.log.append(&hard.encode()).await?;
            }
            (Mistake::IgnoresTruncation, [record]) if record.snapshot.is_none() => {
                self.log.append(&Record { truncate_from: None, ..record.clone() }.encode()).await?;
            }
            (Mistake::OverlapsAppends, [first, second]) => {
                let (first, second) = (first.encode(), second.encode());
                tokio::try_join!(biased; self.log.append(&first), self.log.append(&second))?;
            }
            (Mistake::SyncsDuringAppend, [record]) => {
                let record = record.encode();
                tokio::try_join!(biased; self.log.append(&record), self.log.sync())?;
                return Ok(());
            }
            _ => {
                let records = records.iter().enumerate();
                let bytes: Vec<u8> =
                    records.flat_map(|(at, it)| it.encode_in_batch(at == 0)).collect();
                let appended = self.log.append(&bytes).await;
                appended.or_else(|it| {
                    if self.mistake == Mistake::IgnoresWriteErrors { Ok(()) } else { Err(it) }
                })?;
            }
        }

        match self.mistake {
            Mistake::NeverSyncsLog => {}
            Mistake::RetriesSync => while self.log.sync().await.is_err() {},
            _ => self.log.sync().await?,
        }
        Ok(())
    }

    /// Replaces the log with one record.
    async fn compact(&mut self, mut upto: LogIndex) -> Result {
        let record = {
            let mut image = self.image.borrow_mut();
            let snapshot = image.snapshots.last().cloned();
            if self.mistake == Mistake::CompactsUpToSnapshot {
                upto = snapshot.as_ref().map_or(upto, |(_, meta)| meta.index());
            }
            image.entries.retain(|(at, _)| at.index > upto);
            let entries =
                Entries::collect(image.entries.clone()).map_err(|_| "a gap in the log")?;
            Record { snapshot, truncate_from: None, entries, hard: Some(image.hard.clone()) }
        };

        let log = self.host.create("log.new").await?;
        log.append(&record.encode()).await?;
        if self.mistake != Mistake::RenamesBeforeSync {
            log.sync().await?;
        }
        self.host.rename("log.new", "log").await?;
        if self.mistake != Mistake::RenamesWithoutDirectorySync {
            self.host.sync_dir().await?;
        }
        if self.mistake != Mistake::KeepsWritingToOldLog {
            self.log = log;
        }
        Ok(())
    }
}

pub(crate) fn snapshot_file(stage: u64) -> String {
    format!("snapshot-{stage:x}")
}

pub(crate) async fn save_snapshot(
    host: &Host,
    stage: u64,
    data: &[u8],
    mistake: Mistake,
) -> Result {
    let file = host.create(&snapshot_file(stage)).await?;
    file.write_at(0, data).await?;
    if mistake != Mistake::SnapshotNotSynced {
        file.sync().await?;
    }
    if mistake != Mistake::SnapshotNameNotSynced {
        host.sync_dir().await?;
    }
    Ok(())
}

pub(crate) async fn load_snapshot(host: &Host, stage: u64) -> Result<Vec<u8>> {
    if stage == 0 {
        return Ok(Vec::new());
    }
    let name = snapshot_file(stage);
    let file = host.open(&name).await.map_err(|error| format!("cannot open {name}: {error}"))?;
    Ok(file.read().await?)
}
