package main

import (
	"go.etcd.io/etcd/raft"
	pb "go.etcd.io/etcd/raft/raftpb"
)

// Says of each message what it promises.
func (n *node) send(messages []pb.Message) {
	for _, m := range messages {
		body, err := m.Marshal()
		check(err)
		w := object{"do": "send", "to": m.To, "term": m.Term, "body": body}
		switch m.Type {
		case pb.MsgVote:
			w["kind"], w["log"] = "request-vote", position{m.LogTerm, m.Index}
		case pb.MsgVoteResp:
			w["kind"], w["granted"] = "vote-reply", !m.Reject
		case pb.MsgPreVote:
			w["kind"], w["term"] = "pre-vote", n.BasicStatus().Term
		case pb.MsgPreVoteResp:
			w["kind"], w["term"] = "pre-vote-reply", n.BasicStatus().Term
		case pb.MsgApp:
			w["kind"], w["previous"], w["last"] = "append", m.Index, m.Index+uint64(len(m.Entries))
		case pb.MsgAppResp:
			w["kind"] = "append-reply"
			if !m.Reject {
				w["matched"] = m.Index
			}
		case pb.MsgHeartbeat:
			w["kind"] = "heartbeat"
		case pb.MsgHeartbeatResp:
			w["kind"] = "append-reply"
		case pb.MsgSnap:
			w["kind"] = "snapshot"
		default:
			panic("the adapter does not support this message type: " + m.String())
		}
		n.do(w)
		if m.Type == pb.MsgSnap {
			n.ReportSnapshot(m.To, raft.SnapshotFinish)
		}
	}
}
