// etcd's raft under raft-sim, over its pipe.
//
//	GO111MODULE=off GOPATH=/usr/share/gocode go build -overlay overlay.json -o etcd-raft .
//	raft-sim fuzz --command ./etcd-raft
//	raft-sim fuzz --command "./etcd-raft -parallel"
//
// Each flag is another way of driving it that its documentation allows; -help lists them. What they
// found is in ../found and is replayed with the same flag:
//
//	raft-sim replay ../found/etcd-stale-lease-read.json --command "./etcd-raft -lease"
//
// With -members add --without-oracle only-voters-count,committed-durable,configuration-safety: these
// rules count by the newest voters in the log, etcd by those whose entry is applied.
package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"os"
	"runtime/debug"

	"go.etcd.io/etcd/raft"
)

type object = map[string]interface{}

type position struct {
	Term  uint64 `json:"term,string"`
	Index uint64 `json:"index,string"`
}

type entry struct {
	position
	members
	Command []byte `json:"command,omitempty"`
}

type snapshot struct {
	members
	Last position `json:"last"`
	Data []byte   `json:"data"`
}

// What the simulator tells; only what comes with Do is set.
type told struct {
	Do          string
	Core        int
	Node        uint64
	Voters      []uint64
	Seed        uint64 `json:",string"`
	Term        uint64 `json:",string"`
	Vote        uint64
	Words       string
	Snapshot    *snapshot
	Log         []entry
	ElectionNs  uint64 `json:"election_ns,string"`
	HeartbeatNs uint64 `json:"heartbeat_ns,string"`
	PreVote     bool   `json:"pre_vote"`
	CheckQuorum bool   `json:"check_quorum"`
	Body        []byte
	Command     []byte
	Ticket      string
}

var (
	parallel = flag.Bool("parallel", false, "the leader sends entries in parallel with writing them to disk")
	literal  = flag.Bool("literal", false, "every node sends messages while it writes entries, following step 2 of etcd/raft's doc.go literally")
	lease    = flag.Bool("lease", false, "reads rely on the leader's lease (ReadOnlyLeaseBased)")
	again    = flag.Bool("again", false, "submit each read twice, as if the network had duplicated a follower's ReadIndex request")
	change   = flag.Bool("members", false, "enable membership changes")
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	name := "etcd"
	flag.Parse()
	flag.Visit(func(f *flag.Flag) { name += "-" + f.Name })
	debug.SetGCPercent(400) // A run is short.
	out := json.NewEncoder(os.Stdout)
	promises, liberties := []string{"linearizable-reads"}, []string{"next-is-a-guess"}
	if !*literal {
		promises = append(promises, "persist-before-send")
	}
	if *change {
		liberties = append(liberties, "members-only")
	}
	check(out.Encode(object{"raft_sim": 1, "name": name, "version": "3.4.23", "promises": promises, "liberties": liberties}))
	nodes := map[int]*node{}
	in := json.NewDecoder(bufio.NewReader(os.Stdin))
	for {
		var t told
		if in.Decode(&t) != nil {
			return
		}
		answer := object{}
		if t.Do == "boot" {
			nodes[t.Core] = boot(&t)
		}
		n := nodes[t.Core]
		raft.UseRand(n.rand)
		n.handle(&t, answer)
		n.ready()
		answer["work"], answer["status"] = n.work, n.status()
		n.work = []object{}
		check(out.Encode(answer))
	}
}
