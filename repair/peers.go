package repair

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"objstore/blob/placement"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/wire"
	"objstore/shard/store"
)

const (
	peerTimeout = 2 * time.Second // for one question to one node
	statusLife  = 8 * time.Second // of a poll; under garbagePoll, so that each garbage round gets a new one
	// shortMemory is how long a node stays short of space after it last was. The first deletes end the shortage, and the
	// rest of the garbage must still follow.
	shortMemory = 5 * time.Minute
)

// Bits of the first byte of a wire.MethodRepairStatus reply.
const (
	statusSpaceShort = 1 << iota
	statusScrubbing
	statusRebuilding
)

// ServeStatus is the handler of wire.MethodRepairStatus.
func (w *Worker) ServeStatus(context.Context, wire.Peer, []byte) ([]byte, error) {
	short := w.deps.SpaceShort()
	var status byte
	if w.scrubbing.Load() > 0 {
		status |= statusScrubbing
	}
	if w.mover.rebuilding() {
		status |= statusRebuilding
	}
	fill := []byte{byte(w.deps.FillPercent())}
	if w.deps.LocalDrives != nil {
		fill = binary.LittleEndian.AppendUint64(fill, uint64(scrubBytes(w.deps.LocalDrives())))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if short {
		w.mu.shortUntil = time.Now().Add(shortMemory)
	}
	if time.Now().Before(w.mu.shortUntil) {
		status |= statusSpaceShort
	}
	return append([]byte{status}, fill...), nil
}

// clusterStatus sums up the nodes that gossip considers alive. It is a hint, which only sets the pace of work.
type clusterStatus struct {
	polled     time.Time
	spaceShort bool // on any node
	scrubbers  int  // other nodes that are scrubbing
	incomplete bool // a node did not say

	rebuilding  bool // on any node
	fillPercent int  // of the fullest drive
}

// clusterStatus polls the nodes unless that was done within statusLife. Nothing is polled while nobody calls it.
func (w *Worker) clusterStatus(ctx context.Context) clusterStatus {
	if w.deps.Peers == nil {
		return clusterStatus{incomplete: true}
	}
	var st clusterStatus
	select {
	case st = <-w.status:
	case <-ctx.Done():
		return clusterStatus{incomplete: true}
	}
	defer func() { w.status <- st }()
	if time.Since(st.polled) < statusLife {
		return st
	}
	st = clusterStatus{}
	var mu sync.Mutex
	var fullest int64
	eachNode(w.deps.Source.View(), func(node ident.Node) {
		if !w.deps.Alive(node) {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, peerTimeout)
		defer cancel()
		reply, err := w.deps.Peers.Call(ctx, node, wire.MethodRepairStatus, nil)
		mu.Lock()
		defer mu.Unlock()
		if err != nil || len(reply) == 0 {
			st.incomplete = true
			return
		}
		st.spaceShort = st.spaceShort || reply[0]&statusSpaceShort != 0
		st.rebuilding = st.rebuilding || reply[0]&statusRebuilding != 0
		if len(reply) > 1 {
			st.fillPercent = max(st.fillPercent, int(reply[1]))
		}
		if len(reply) >= 10 {
			fullest = max(fullest, int64(binary.LittleEndian.Uint64(reply[2:])))
		}
		if node != w.cfg.Self && reply[0]&statusScrubbing != 0 {
			st.scrubbers++
		}
	})
	w.scrubBytes.Store(fullest)
	st.polled = time.Now()
	return st
}

// eachNode calls f concurrently for every member of the cluster, and waits.
func eachNode(v *cluster.View, f func(ident.Node)) {
	var wg sync.WaitGroup
	for id, n := range v.Nodes {
		if !n.Removed {
			wg.Go(func() { f(id) })
		}
	}
	wg.Wait()
}

// FillPercent returns how much of its space for shards the fullest of the drives has used. It leaves
// out those that take no data in v.
func FillPercent(v *cluster.View, drives []store.Status) (most int) {
	for _, d := range drives {
		if in := v.Drives[d.Drive]; in != nil && in.TakesData() && d.Capacity > 0 {
			space := placement.SpaceOf(uint64(d.Used), uint64(max(d.Free, 0)), uint64(d.Reserve))
			most = max(most, space.FillPercent())
		}
	}
	return most
}

// LowOnSpace reports whether one of the drives is full or nearly so: less than a tenth of it is left for shards.
func LowOnSpace(drives []store.Status) bool {
	return slices.ContainsFunc(drives, func(d store.Status) bool { return d.Capacity > 0 && d.Free-d.Reserve < d.Capacity/10 })
}
