//! The threads beside the driving one: for the journal, for the machine, for the snapshots' files.
//!
//! Each does one thing after the other and reports it as a [`Fact`]. So a sync, a long command or a
//! large snapshot holds up no heartbeat.

use std::{
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::mpsc::{self, Sender, SyncSender},
    thread,
    time::{Duration, Instant},
};

use raft_core::{
    driver::{self, Batch, FileTask, MachineTask},
    rsm::{MachineHalf, machines::Kv},
};

use crate::{
    connection::{Frame, Operated, Outgoing},
    driver::Fact,
    metrics,
    store::{Disk, Store},
};

/// Starts a thread that does what comes over the channel.
pub fn start<T: Send + 'static>(
    inbox: &SyncSender<Fact>,
    work: impl FnMut(T) -> Option<Fact> + Send + 'static,
) -> Sender<T> {
    let ((sender, tasks), inbox) = (mpsc::channel(), inbox.clone());
    thread::spawn(move || tasks.into_iter().filter_map(work).all(|it| inbox.send(it).is_ok()));
    sender
}

/// Makes batches durable.
pub fn journal(mut store: Box<dyn Store>) -> impl FnMut(Box<Batch>) -> Option<Fact> {
    move |batch| {
        let begun = Instant::now();
        let saved = store.save(&batch);
        metrics::BATCHES.add(1);
        metrics::DISK_TIME.add(begun.elapsed().as_micros() as u64);
        Some(match saved {
            Ok(()) => Fact::Core(driver::Fact::Written(batch)),
            Err(error) => Fact::Lost(format!("the journal cannot be written: {error}")),
        })
    }
}

/// Runs the machine.
pub fn machine(
    mut machine: MachineHalf<Kv>,
    disk: Disk,
) -> impl FnMut(MachineTask<Kv>) -> Option<Fact> {
    move |task| {
        match task {
            // After a panic the machine is not touched again, and says so itself.
            MachineTask::Run(job) => _ = catch_unwind(AssertUnwindSafe(|| machine.run(job))),
            MachineTask::Install(meta, file) => {
                let image = file.and_then(|file| disk.read(&file.to_string()).ok().flatten());
                if let Err(error) = machine.install(&meta, image.unwrap_or_default().into()) {
                    // The next start begins with this snapshot, or gets another one.
                    return Some(Fact::Lost(format!("the snapshot is lost: {error}")));
                }
            }
        }
        let events = std::iter::from_fn(|| machine.poll()).collect();
        Some(Fact::Core(driver::Fact::Machine(events, machine.report())))
    }
}

/// Reads and writes the files of snapshots.
pub fn files(disk: Disk) -> impl FnMut(FileTask<Kv, Outgoing>) -> Option<Fact> {
    let mut incoming = None;
    move |task| {
        let done = match task {
            FileTask::Save(file, mut save) => {
                match disk.replace(&file.to_string(), save.image.by_ref()) {
                    Ok(()) => driver::Fact::Saved(file, save),
                    Err(error) => {
                        eprintln!("no snapshot can be written: {error}");
                        driver::Fact::NotSaved(save.id)
                    }
                }
            }
            FileTask::Transfer(work) => {
                let done = disk.transfer(&mut incoming, &work);
                let told = |error: &io::Error| eprintln!("a snapshot is not passed on: {error}");
                driver::Fact::File(work.report(done.inspect_err(told).ok())?)
            }
            FileTask::Piece { to: (operator, number), file, offset, len } => {
                let piece = disk.read_piece(&file.to_string(), offset, len as usize);
                let gone = |why| Operated::Refused(format!("the snapshot is gone: {why}"));
                let said = piece.map_or_else(gone, |bytes| Operated::Piece(bytes.into()));
                operator.answer(&Frame::Operated(number, said.into()));
                return None;
            }
            FileTask::Remove(name) => {
                let _found_again_at_the_next_start = disk.remove(&name);
                return None;
            }
        };
        Some(Fact::Core(done))
    }
}

/// Looks whether the disk gets full.
pub fn room(disk: Disk, inbox: SyncSender<Fact>) {
    thread::spawn(move || {
        let mut had_room = true;
        loop {
            let has_room = disk.has_room();
            if has_room != had_room && inbox.send(Fact::Room(has_room)).is_err() {
                return;
            }
            had_room = has_room;
            thread::sleep(Duration::from_secs(1));
        }
    });
}
