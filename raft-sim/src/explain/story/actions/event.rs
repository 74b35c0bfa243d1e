//! Parses the event names of a trace.

use crate::{
    outcome::{Line, WINDOW_START},
    story::groups::REMARK,
};

/// The event that a line of a trace records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    Boot,
    Deliver,
    Chunk,
    Timer,
    WriteDone,
    WriteTold,
    ApplyDone,
    ReadDone,
    Request,
    Fault,
    KillAgain,
    Script,
    SnapshotArrives,
    Piece,
    WindowStart,
    /// An event that is described only by its effects.
    Silent,
    /// An event that is described by its name in the trace.
    Other,
}

impl Event {
    pub(super) fn of(line: &Line) -> Self {
        match line.ev.as_str() {
            "boot" => Self::Boot,
            "deliver" => Self::Deliver,
            "chunk" => Self::Chunk,
            "timer" => Self::Timer,
            "write-done" => Self::WriteDone,
            "write-told" => Self::WriteTold,
            "apply-done" => Self::ApplyDone,
            "read-done" => Self::ReadDone,
            "request" => Self::Request,
            "fault" => Self::Fault,
            "kill-again" => Self::KillAgain,
            "script" => Self::Script,
            "snapshot-arrives" => Self::SnapshotArrives,
            "piece" => Self::Piece,
            WINDOW_START => Self::WindowStart,
            "look" | "operator" | "given-up" | "stopped" | REMARK => Self::Silent,
            _ => Self::Other,
        }
    }
}
