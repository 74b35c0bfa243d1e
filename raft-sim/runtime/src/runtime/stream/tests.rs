use bytes::Bytes;

use super::*;

const OUT: ConnectionId = ConnectionId::Dialed(1);

#[derive(Debug, Default, PartialEq, Eq)]
struct Delivered {
    received: Vec<u8>,
    /// The openings and closings of connections.
    events: Vec<String>,
}

/// Runs the network until it is idle.
fn drain(net: &mut Net) -> Delivered {
    let mut received = Vec::new();
    let mut events = Vec::new();
    while let Some(now) = net.deadline() {
        while let Some((host, event)) = net.poll(now) {
            match event {
                Event::Received { bytes, .. } => received.extend(bytes),
                Event::Accepted { .. } => events.push(format!("{host} accepted")),
                Event::Connected { .. } => events.push(format!("{host} connected")),
                Event::Closed { error, .. } => {
                    events.push(format!("{host} closed {:?}", error.map(|error| error.kind())));
                }
                _ => {}
            }
        }
    }
    Delivered { received, events }
}

fn dial(net: &mut Net, address: &str) -> Vec<String> {
    net.act(net.now, 1, Action::Dial { connection: OUT, address: address.into(), node: None });
    drain(net).events
}

fn connected(link: Link) -> Net {
    let mut net = Net::new(1, link);
    net.listen(2, "b");
    assert_eq!(dial(&mut net, "b"), ["2 accepted", "1 connected"]);
    net
}

fn send(net: &mut Net, bytes: &[u8]) {
    net.act(net.now, 1, Action::Send { connection: OUT, bytes: Bytes::copy_from_slice(bytes) });
}

#[test]
fn bytes_arrive_in_order_at_the_rate_of_the_link() {
    let mut net = connected(Link {
        bytes_per_second: Some(1_000),
        buffer_bytes: 100,
        split_one_in: 2,
        ..Link::default()
    });
    let bytes: Vec<u8> = (0..=255).cycle().take(2_000).collect();

    bytes.chunks(300).for_each(|chunk| send(&mut net, chunk));
    net.act(net.now, 1, Action::Close { connection: OUT, flush: true });

    let delivered = drain(&mut net);
    assert_eq!(delivered.received, bytes);
    assert_eq!(delivered.events, ["2 closed None"]);
    assert!((2_000_000_000..2_100_000_000).contains(&net.now), "{} ns", net.now);
    assert_eq!(net.bytes_sent(), 2_000);
    assert_eq!(net.connections.numbers().next(), None);
    assert!(net.sides.is_empty());
}

#[test]
fn a_partition_or_a_pause_fills_the_buffer_and_loses_nothing() {
    let mut net = connected(Link { buffer_bytes: 3, ..Link::default() });
    net.block(1, 2);
    send(&mut net, b"hello");
    assert!(matches!(net.poll(net.now), Some((1, Event::Sent { bytes: 3, .. }))));
    assert_eq!(drain(&mut net).received, b"");

    net.pause(2);
    net.heal(net.now);
    assert_eq!(drain(&mut net).received, b"");

    net.resume(net.now, 2);
    assert_eq!(drain(&mut net).received, b"hello");
}

#[test]
fn a_dead_process_refuses_and_a_former_address_is_silent() {
    let mut net = connected(Link::default());
    net.kill(net.now, 2);
    assert!(drain(&mut net).events[0].starts_with("1 closed"));
    assert_eq!(dial(&mut net, "b"), ["1 closed Some(ConnectionRefused)"]);

    net.listen(2, "c");
    assert!(dial(&mut net, "b").is_empty());
    assert_eq!(dial(&mut net, "c").len(), 2);
}

/// Returns the delivery of nothing but a reset to `host`.
fn reset_at(host: HostId) -> Delivered {
    Delivered { received: Vec::new(), events: vec![format!("{host} closed Some(ConnectionReset)")] }
}

#[test]
fn a_power_loss_is_noticed_only_when_the_host_returns() {
    let mut net = connected(Link::default());
    net.unplug(net.now, 2);
    send(&mut net, b"a");
    assert_eq!(drain(&mut net), Delivered::default());
    net.listen(2, "b");
    assert_eq!(drain(&mut net), reset_at(1));
}

#[test]
fn a_half_open_connection_is_noticed_only_by_sending() {
    let mut net = connected(Link::default());
    net.half_open(net.now, 2, 1);
    assert_eq!(drain(&mut net).events, reset_at(2).events);
    send(&mut net, b"a");
    assert_eq!(drain(&mut net), reset_at(1));
}

#[test]
fn a_reset_reaches_both_ends_and_silence_reaches_neither() {
    let mut net = connected(Link::default());
    net.reset(net.now, 1, 2);
    assert_eq!(drain(&mut net).events.len(), 2);
    assert_eq!(dial(&mut net, "b").len(), 2);

    net.silence(1, 2);
    send(&mut net, b"a");
    net.heal(net.now);
    assert_eq!(drain(&mut net), Delivered::default());
}

#[test]
fn a_dead_connection_counts_as_kept_only_after_its_dialer_has_sent_in_vain() {
    let mut net = connected(Link::default());
    send(&mut net, b"a");
    net.silence(1, 2);
    assert_eq!(net.kept_dead_connections(u64::MAX).next(), None);

    send(&mut net, b"b");
    assert_eq!(net.kept_dead_connections(net.now).next(), None);
    assert_eq!(net.kept_dead_connections(net.now + 1).next(), Some((1, 2)));
}
