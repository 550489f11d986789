// A deposed leader whose unreplicated tail is longer than TrailingLogs never catches up while the cluster is quiet.
// The argument is the length of that tail. The program prints how many entries the deposed leader lacks in the end.
package main

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"github.com/hashicorp/raft"
)

func main() {
	var nodes []*raft.Raft
	var transports []*raft.InmemTransport
	var servers []raft.Server
	for _, id := range []string{"a", "b", "c"} {
		address, t := raft.NewInmemTransport(raft.ServerAddress(id))
		transports, servers = append(transports, t), append(servers, raft.Server{ID: raft.ServerID(id), Address: address})
	}
	connect := func() {
		for _, x := range transports {
			for _, y := range transports {
				x.Connect(y.LocalAddr(), y)
			}
		}
	}
	connect()
	for i, t := range transports {
		c, store := raft.DefaultConfig(), raft.NewInmemStore()
		c.LocalID, c.TrailingLogs, c.LogOutput, c.LeaderLeaseTimeout = servers[i].ID, 20, io.Discard, time.Second
		dir, _ := os.MkdirTemp("", "raft")
		defer os.RemoveAll(dir)
		snaps, _ := raft.NewFileSnapshotStore(dir, 2, io.Discard)
		r, _ := raft.NewRaft(c, &raft.MockFSM{}, store, store, snaps, t)
		r.BootstrapCluster(raft.Configuration{Servers: servers})
		nodes = append(nodes, r)
	}
	leader := func(not int) int {
		for ; ; time.Sleep(100 * time.Millisecond) {
			for i, r := range nodes {
				if i != not && r.State() == raft.Leader {
					return i
				}
			}
		}
	}
	apply := func(i, n int) {
		for range n {
			nodes[i].Apply([]byte("x"), time.Second).Error()
		}
		time.Sleep(500 * time.Millisecond)
	}
	old := leader(-1)
	apply(old, 50)
	for _, r := range nodes {
		r.Snapshot().Error()
	}
	apply(old, 10)
	nodes[old].Snapshot().Error()
	apply(old, 10)
	transports[old].DisconnectAll()
	for _, t := range transports {
		t.Disconnect(transports[old].LocalAddr())
	}
	tail, _ := strconv.Atoi(os.Args[1])
	for range tail {
		nodes[old].Apply([]byte("y"), time.Second)
	}
	time.Sleep(500 * time.Millisecond)
	nodes[old].Snapshot().Error()
	next := leader(old)
	apply(next, 3)
	connect()
	time.Sleep(30 * time.Second)
	fmt.Println(nodes[next].AppliedIndex() - nodes[old].AppliedIndex())
}
