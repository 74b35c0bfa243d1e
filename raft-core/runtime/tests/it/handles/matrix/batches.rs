//! Concurrent writes, which share a batch.

use std::{
    pin::Pin,
    task::{Context, Waker},
};

use raft_runtime::{Error, Limits, Never, Result};

use super::{
    account::Form,
    cluster::{ALL, Cluster, Variant},
};
use crate::{
    harness::{LONG_TIMEOUT, SHORT_TIMEOUT, Task, together},
    machines::ledger::{Command, add},
};

matrix!(
    VirtualSockets:
    each_caller_gets_its_own_reply_whatever_the_window,
    a_handle_has_more_writes_in_flight_than_one_window,
    a_rejected_command_does_not_fail_its_neighbours,
    a_batch_that_exceeds_a_frame_is_sent_in_parts,
    each_concurrent_write_has_its_own_timeout,
    each_write_of_a_batch_is_applied_once_while_leaders_change,
);

/// Asserts that `totals` are the replies to as many increments of the total `start`.
#[track_caller]
fn assert_counts_up(start: u64, totals: impl Iterator<Item = Result<u64>>) -> u64 {
    let mut totals: Vec<u64> = totals.map(Result::unwrap).collect();
    totals.sort_unstable();
    let end = start + totals.len() as u64;
    assert_eq!(totals, Vec::from_iter(start + 1..=end));
    end
}

fn each_caller_gets_its_own_reply_whatever_the_window<M: Form>(variant: Variant) {
    let cluster = Cluster::<M>::ready(variant);
    let handles = [cluster.server(cluster.leader()), cluster.client(1)];

    // The sessions are open when the window shrinks, so they learn of it from the leader's responses.
    let mut total = 0;
    for (window, writes) in [(4_096, 1_100), (3, 20), (1, 5)] {
        let mut limits = Limits::default();
        limits.window = window;
        handles[0].admin().set_limits(limits).wait().unwrap();

        for handle in &handles {
            let replies = together((1..=writes).map(|amount| handle.write(Command::Add(amount))));
            let mut steps: Vec<(u64, u64)> = replies.map(Result::unwrap).zip(1..).collect();
            steps.sort_unstable();
            for (reply, amount) in steps {
                total += amount;
                assert_eq!(reply, total, "window {window}");
            }
        }
    }
    cluster.await_total(total);
}

fn a_handle_has_more_writes_in_flight_than_one_window<M: Form>(variant: Variant) {
    let mut cluster = Cluster::<M>::ready(variant);
    let handle = cluster.server(1);
    let mut limits = Limits::default();
    limits.window = 2;
    handle.admin().set_limits(limits).wait().unwrap();
    add(&handle, 0);
    assert_counts_up(0, together((0..40).map(|_| handle.write(Command::Add(1)))));

    // Without a quorum, the writes that were sent are those with an unknown outcome.
    cluster.stop(&[2, 3]);
    let mut calls = [1; 8].map(|amount| handle.write(Command::Add(amount)).timeout(SHORT_TIMEOUT));
    for call in &mut calls {
        assert!(Pin::new(call).poll(&mut Context::from_waker(Waker::noop())).is_pending());
    }
    let sent = calls.map(|call| matches!(call.wait(), Err(Error::Unknown(_))));
    assert!(sent.into_iter().filter(|is_sent| *is_sent).count() > 2, "{sent:?}");
}

fn a_rejected_command_does_not_fail_its_neighbours<M: Form>(variant: Variant) {
    let cluster = Cluster::<M>::ready(variant);
    let leader = cluster.leader();
    let mut total = 0;

    for handle in [cluster.server(leader), cluster.client(leader)] {
        total = add(&handle, 0);
        for bad_at in [0, 2, 4] {
            let oversized = |bytes| Command::Ignore("x".repeat(bytes));
            for bad in [Command::PanicInNeeds, oversized(600 << 10), oversized(2 << 20)] {
                let mut commands = vec![Command::Add(1); 4];
                commands.insert(bad_at, bad);
                let calls = commands.into_iter().map(|command| handle.write(command));

                let mut results: Vec<_> = together(calls).collect();
                let error = results.remove(bad_at).unwrap_err();
                assert!(
                    matches!(
                        error,
                        Error::Rejected(Never::MachineFailed(_) | Never::TooLarge { .. })
                    ),
                    "{error}"
                );
                total = assert_counts_up(total, results.into_iter());
            }
        }
    }
    cluster.await_total(total);
}

fn a_batch_that_exceeds_a_frame_is_sent_in_parts<M: Form>(variant: Variant) {
    let cluster = Cluster::<M>::ready(variant);
    let client = cluster.client(1);
    add(&client, 5);

    let large = || client.write(Command::Ignore("x".repeat(100_000)));
    assert!(together((0..15).map(|_| large())).all(|reply| reply.unwrap() == 5));
}

fn each_concurrent_write_has_its_own_timeout<M: Form>(variant: Variant) {
    let mut cluster = Cluster::<M>::ready(variant);
    let with_session = cluster.server(1);
    add(&with_session, 0);
    cluster.stop(&[2, 3]);
    let without_session = cluster.client(1);

    let mut calls = [&with_session, &without_session].map(|handle| {
        [LONG_TIMEOUT, SHORT_TIMEOUT].map(|timeout| handle.write(Command::Add(1)).timeout(timeout))
    });
    for call in calls.iter_mut().flatten() {
        assert!(Pin::new(call).poll(&mut Context::from_waker(Waker::noop())).is_pending());
    }

    let [[sent, sent_briefly], [unsent, unsent_briefly]] = calls;
    assert!(matches!(sent_briefly.wait(), Err(Error::Unknown(_))));
    assert!(matches!(unsent_briefly.wait(), Err(Error::TimedOut(_))));

    cluster.start(&[2, 3]);
    sent.wait().unwrap();
    unsent.wait().unwrap();
    cluster.await_total(3);
}

fn each_write_of_a_batch_is_applied_once_while_leaders_change<M: Form>(variant: Variant) {
    const CALLERS: u64 = 20;
    const WRITES: u64 = 30;
    let mut cluster = Cluster::<M>::stopped(variant);
    cluster.snapshot_interval = CALLERS * WRITES / 2;
    cluster.start(&ALL);
    let handles = [cluster.server(1), cluster.client(1)];

    let call = |caller| {
        let handle = handles[caller as usize % 2].clone();
        Task::spawn(async move {
            let mut totals = Vec::new();
            for _ in 0..WRITES {
                totals.push(handle.write(Command::Add(1)).timeout(LONG_TIMEOUT).await);
            }
            totals
        })
    };
    let callers: Vec<_> = (0..CALLERS).map(call).collect();
    for id in [2, 3, 2] {
        let _may_lag = cluster.server(1).admin().transfer_to(id).timeout(SHORT_TIMEOUT).wait();
        cluster.stop(&[id]);
        cluster.start(&[id]);
    }

    let total = assert_counts_up(0, callers.into_iter().flat_map(Task::join));
    cluster.await_total(total);
}
