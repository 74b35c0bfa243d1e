//! The resources that a process has used since it started.

use std::time::Duration;

use procfs::{ProcError, ProcResult, process::Process, ticks_per_second};

const KIBIBYTE: u64 = 1_024;

fn process(pid: u32) -> ProcResult<Process> {
    Process::new(pid.cast_signed())
}

/// Returns the user and system time of all threads, in steps of 10 ms.
pub fn processor_time(pid: u32) -> ProcResult<Duration> {
    let stat = process(pid)?.stat()?;
    Ok(Duration::from_millis((stat.utime + stat.stime) * 1_000 / ticks_per_second()))
}

/// Returns the processor time of the threads that still exist. Unlike [`processor_time`], it is
/// precise enough for an idle process.
pub fn time_of_live_threads(pid: u32) -> ProcResult<Duration> {
    let threads = process(pid)?.tasks()?.flatten().flat_map(|thread| thread.schedstat());
    Ok(threads.map(|thread| Duration::from_nanos(thread.sum_exec_runtime)).sum())
}

/// Returns the current resident memory.
pub fn resident_bytes(pid: u32) -> ProcResult<u64> {
    memory_bytes(pid, process(pid)?.status()?.vmrss)
}

/// Returns the highest resident memory so far.
pub fn peak_resident_bytes(pid: u32) -> ProcResult<u64> {
    memory_bytes(pid, process(pid)?.status()?.vmhwm)
}

fn memory_bytes(pid: u32, kibibytes: Option<u64>) -> ProcResult<u64> {
    let bytes = kibibytes.map(|kibibytes| kibibytes * KIBIBYTE);
    bytes.ok_or_else(|| ProcError::Other(format!("the process {pid} has exited")))
}

/// Returns the bytes that the kernel has written to disks for the process.
pub fn written_bytes(pid: u32) -> ProcResult<u64> {
    Ok(process(pid)?.io()?.write_bytes)
}

/// Returns the number of packets on the loopback interface, from all processes.
pub fn loopback_packets() -> ProcResult<u64> {
    let packets = procfs::net::dev_status()?.get("lo").map(|device| device.recv_packets);
    packets.ok_or_else(|| ProcError::Other("there is no loopback interface".into()))
}
