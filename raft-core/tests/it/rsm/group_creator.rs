//! Tests of `GroupCreator`, which creates a group on several servers.

use raft_core::{
    NodeId,
    client::{CreateStep, Created, Found, GroupCreator},
};

/// The state of a server as seen by the creator of a group.
#[derive(Clone, Copy, Debug, PartialEq)]
enum ServerState {
    Empty,
    Started,
    Member,
}

/// Creates a group on three servers. The step in `failing` fails once, and its flag specifies
/// whether the step took effect despite the failure.
fn create(
    servers: &mut [ServerState; 3],
    mut failing: Option<(u64, CreateStep, bool)>,
) -> Created<&'static str> {
    let mut creator = GroupCreator::new((1..=3).map(NodeId), 7);
    while let Some((node, step)) = creator.poll() {
        let at = node.0 as usize - 1;
        let fails = failing.take_if(|(id, failing_step, _)| (*id, *failing_step) == (node.0, step));
        if fails.is_none_or(|(.., takes_effect)| takes_effect) {
            servers[at] = match (step, servers[at]) {
                (CreateStep::Start, ServerState::Empty) => ServerState::Started,
                (CreateStep::Remove, ServerState::Started) => ServerState::Empty,
                (CreateStep::Bootstrap | CreateStep::Join, ServerState::Started) => {
                    ServerState::Member
                }
                (_, same) => same,
            };
        }

        let result = if fails.is_some() { Err("broken") } else { Ok(()) };
        if step == CreateStep::Look {
            let found = [Found::Nothing, Found::Started(7), Found::Member(7)][servers[at] as usize];
            creator.found(result.map(|()| found));
        } else {
            creator.done(result);
        }
    }
    creator.created().cloned().expect("the creation has finished")
}

#[test]
fn a_failed_group_creation_succeeds_on_retry() {
    let mut tried = 0;
    let mut cleaned = 0;
    for node in 1..=3 {
        let steps = [CreateStep::Look, CreateStep::Start, CreateStep::Bootstrap, CreateStep::Join];
        for (step, takes_effect) in steps.into_iter().flat_map(|step| [(step, false), (step, true)])
        {
            let mut servers = [ServerState::Empty; 3];
            let first = create(&mut servers, Some((node, step, takes_effect)));
            let happens = match step {
                CreateStep::Bootstrap => node == 1,
                CreateStep::Join => node != 1,
                _ => true,
            };
            assert_eq!(first != Created::Complete, happens, "{node} {step:?}");

            match &first {
                Created::NotBegun(unfit) => {
                    assert_eq!(unfit[..], [(NodeId(node), Some("broken"))]);
                    assert_eq!(servers, [ServerState::Empty; 3]);
                }
                Created::NotStarted { node: failed_node, left, .. } => {
                    assert_eq!((failed_node.0, left.len()), (node, 0));
                    assert_eq!(servers, [ServerState::Empty; 3], "nothing is left behind");
                    cleaned += 1;
                }
                Created::NotJoined { node: failed_node, .. } => assert_eq!(failed_node.0, node),
                Created::NotFounded(_) | Created::Complete => {}
            }

            assert_eq!(create(&mut servers, None), Created::Complete, "{node} {step:?}: {first:?}");
            assert_eq!(servers, [ServerState::Member; 3]);
            tried += 1;
        }
    }
    assert_eq!((tried, cleaned), (24, 6));
}

#[test]
fn a_group_is_not_created_on_a_member_of_another_group() {
    let mut creator = GroupCreator::<()>::new((1..=2).map(NodeId), 7);
    assert_eq!(creator.poll(), Some((NodeId(1), CreateStep::Look)));
    assert_eq!(creator.poll(), None, "one step at a time");

    creator.found(Ok(Found::Member(8)));
    creator.poll();
    creator.found(Ok(Found::Nothing));
    assert_eq!(creator.created(), Some(&Created::NotBegun(vec![(NodeId(1), None)])));
    assert_eq!(creator.poll(), None);
}
