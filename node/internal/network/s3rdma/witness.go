package s3rdma

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"time"

	"objstore/admin"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/shard/dc"
)

const (
	portsEvery     = time.Second     // between looks at the ports' counters
	witnessPause   = 5 * time.Second // after a test that did not find the port cut off
	witnessTimeout = time.Second     // of one call
	silentProbes   = 3               // that must get no answer for a port to be cut off
	maxWitnessAsks = 9               // calls in one test, as some nodes are old, down or without DC
)

// witnessRequest is the request of wire.MethodRDMAWitness. The reply is a list of witnessTarget.
type witnessRequest struct {
	DCKey uint64 `json:"dc_key"`
}

type witnessTarget struct {
	GID    [16]byte `json:"gid"`
	LID    uint16   `json:"lid,omitempty"`
	Global bool     `json:"global,omitempty"`
	Number uint32   `json:"number"`
	Subnet [8]byte  `json:"subnet"`
	PKey   uint16   `json:"pkey,omitempty"`
}

// verdict is what other nodes have shown about a port.
type verdict uint8

const (
	notSuspected verdict = iota // it has moved bytes, or has reached another node
	noWitness                   // only the clients' answers can tell
	cutOff                      // it reaches no other node
)

// portWatch decides whether a port is to blame when its clients do not answer.
//
// Eight clients that have died, or have the wrong DC key, look exactly like a port whose switch has
// failed. No count of failures tells them apart. So a port that gets no answer and moves no bytes
// probes the ports of other nodes, which no client controls.
//
// Invariant: a port is cut off only if silentProbes probes in a row got no answer, and only until
// one gets an answer or the port moves a client's bytes.
type portWatch struct {
	verdict verdict
	seen    admin.S3RDMAPaths // the counters at the last look
	settled int64             // of seen.NoAnswers, those that need no test
	next    time.Time         // of the earliest test
}

// look takes in a port's counters, and calls test if that is due.
func (w *portWatch) look(p admin.S3RDMAPort, test func() dc.Reach) {
	before := w.seen
	w.seen = *p.Paths
	switch {
	case !p.Up:
		w.verdict, w.settled = notSuspected, w.seen.NoAnswers
	case w.seen.Bytes != before.Bytes: // the newest failures may have come after the last byte
		w.verdict, w.settled = notSuspected, before.NoAnswers
	case w.verdict == cutOff, w.seen.NoAnswers != w.settled && !time.Now().Before(w.next):
		w.settled = w.seen.NoAnswers
		w.record(test())
		w.next = time.Now().Add(witnessPause)
	}
}

func (w *portWatch) record(reach dc.Reach) {
	switch {
	case reach == dc.ReachSilent:
		w.verdict = cutOff
	case reach == dc.ReachUnknown, w.verdict == cutOff: // the fault was real, so the clients' paths stay reported
		w.verdict = noWitness
	default:
		w.verdict = notSuspected
	}
}

// apply corrects what the clients' answers suggest. One client that has lost its route makes a
// port look silent, so that counts only if no other node can be asked.
func (w portWatch) apply(p *admin.S3RDMAPaths) {
	if p.Bytes != w.seen.Bytes {
		w.verdict = notSuspected
	}
	p.CutOff = w.verdict == cutOff
	p.Silent = p.CutOff || (p.Silent && w.verdict == noWitness)
}

// watchPorts keeps a portWatch for each port until ctx ends.
func (s *Service) watchPorts(ctx context.Context, c *clientRDMA, key uint64) {
	for retry.Pause(ctx, portsEvery) {
		for _, p := range c.ports() {
			w := c.watchOf(p.Name)
			before := w.verdict
			w.look(p, func() dc.Reach {
				return testPort(s.otherNodes(), func(id ident.Node) dc.Reach { return s.probeNode(ctx, c, p.Name, id, key) })
			})
			if w.verdict == cutOff && before != cutOff {
				s.deps.Log.Error("RDMA port gets no answer from clients or from other nodes", "port", p.Name,
					"hint", "check the port's cable, its switch and the switch's uplinks")
			}
			c.mu.Lock()
			c.mu.watches[p.Name] = w
			c.mu.Unlock()
		}
	}
}

func (c *clientRDMA) watchOf(port string) portWatch {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.watches[port]
}

// otherNodes returns the other members in random order.
func (s *Service) otherNodes() (ids []ident.Node) {
	for id, n := range s.deps.View().Nodes {
		if id != s.deps.Self && !n.Removed {
			ids = append(ids, id)
		}
	}
	rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	return ids
}

// testPort probes the nodes in turn until the result is certain. A small cluster's are probed again.
func testPort(nodes []ident.Node, probe func(ident.Node) dc.Reach) dc.Reach {
	silent := 0
	for i := 0; i < maxWitnessAsks && len(nodes) > 0; i++ {
		reach := probe(nodes[i%len(nodes)])
		if reach == dc.ReachSilent {
			silent++
		}
		if reach == dc.ReachAnswered || silent == silentProbes {
			return reach
		}
	}
	return dc.ReachUnknown
}

// probeNode has a node open targets, and probes them from a port. A node without DC
// does not know the method.
func (s *Service) probeNode(ctx context.Context, c *clientRDMA, port string, id ident.Node, key uint64) dc.Reach {
	if c.fabric == nil {
		return dc.ReachUnknown
	}
	began := time.Now()
	call, cancel := context.WithTimeout(ctx, witnessTimeout)
	defer cancel()
	request, _ := json.Marshal(witnessRequest{key}) // it has only a number
	reply, err := s.deps.Caller.Call(call, id, wire.MethodRDMAWitness, request)
	var targets []witnessTarget
	if err != nil || json.Unmarshal(reply, &targets) != nil {
		return dc.ReachUnknown
	}
	var peers []dc.Peer
	for _, t := range targets {
		peers = append(peers, dc.Peer{GID: t.GID, LID: t.LID, Global: t.Global, Target: t.Number,
			Partition: dc.Partition{Subnet: t.Subnet, PKey: t.PKey}})
	}
	reach := c.fabric.ProbeWitnesses(ctx, port, peers)
	if reach == dc.ReachSilent && time.Since(began) >= dc.WitnessLife { // the targets may have closed
		return dc.ReachUnknown
	}
	return reach
}

// handleWitness serves wire.MethodRDMAWitness.
func (c *clientRDMA) handleWitness(_ context.Context, _ wire.Peer, raw []byte) ([]byte, error) {
	var request witnessRequest
	if err := json.Unmarshal(raw, &request); err != nil {
		return nil, oerr.E("s3rdma.witness", oerr.InvalidArgument, err)
	}
	targets := []witnessTarget{}
	for _, p := range c.fabric.OpenWitnesses(request.DCKey) {
		targets = append(targets, witnessTarget{GID: p.GID, LID: p.LID, Global: p.Global, Number: p.Target,
			Subnet: p.Partition.Subnet, PKey: p.Partition.PKey})
	}
	return json.Marshal(targets)
}
