package clientport

import (
	"slices"
	"time"
)

const (
	// reportFor is how long a broken path is shown after its last proof. A client that has left
	// cannot clear it.
	reportFor = 10 * time.Minute
	maxNamed  = 8
	// maxReached covers 512 GPU hosts of eight ports each.
	maxReached = 4096
)

// evidence tells a broken path from a faulty client.
//
// One failure proves nothing, even if the client then answers on another port: it may have been
// down for a moment. Invariant: a path is broken only after a whole retest has failed between two
// answers on another port, each from a target that had just failed on this path.
type evidence struct {
	pending bool // target has failed here, and has not answered elsewhere since
	target  uint32
	alive   time.Time // the last answer elsewhere that ended pending; zero before the first
	proven  time.Time // the last such answer that was not the first
}

func (e *evidence) broken() bool { return !e.proven.IsZero() }

// failed records an attempt without an answer. One that began before the client was seen alive
// belongs to the earlier outage.
func (e *evidence) failed(target uint32, began time.Time) {
	if !began.Before(e.alive) {
		e.pending, e.target = true, target
	}
}

// excuse starts again, because the client has recovered on another port, so it was down itself.
func (e *evidence) excuse() { e.pending, e.alive = false, time.Time{} }

// answeredElsewhere records an answer on another port, and reports whether it is the first proof.
func (e *evidence) answeredElsewhere(target uint32, now time.Time) bool {
	if !e.pending || target != e.target {
		return false
	}
	known := e.broken()
	if !e.alive.IsZero() {
		e.proven = now
	}
	e.pending, e.alive = false, now
	return e.broken() && !known
}

// reachedClients holds clients that have answered on a port.
//
// A client that lacks a route to the port has a broken path too. While no other client sends
// requests, that looks exactly like a port whose switch has failed. Invariant: only a path that has
// worked before makes the port silent. A forgotten client can only turn that report into a warning.
type reachedClients map[Client]bool

func (r reachedClients) add(c Client) {
	if r[c] {
		return
	}
	for other := range r {
		if len(r) < maxReached {
			break
		}
		delete(r, other)
	}
	r[c] = true
}

// PathReport describes the paths of one port to operators.
type PathReport struct {
	NoAnswers int64    // attempts and retries without an answer, since the start
	Broken    int      // clients that answer on another port, but not on this one
	Clients   []string // the first few of those
	Silent    bool     // one of those paths has worked, and no client has answered since it failed
}

// Report describes a port.
func (h *Health) Report(port string) PathReport {
	h.mu.Lock()
	defer h.mu.Unlock()
	p := h.portLocked(port)
	r := PathReport{NoAnswers: p.noAnswers}
	for client, f := range p.failures {
		if !f.evidence.broken() || time.Since(f.evidence.proven) >= reportFor {
			continue
		}
		r.Broken++
		r.Clients = append(r.Clients, client.String())
		r.Silent = r.Silent || (p.reached[client] && p.answered.Before(f.first))
	}
	slices.Sort(r.Clients)
	r.Clients = r.Clients[:min(len(r.Clients), maxNamed)]
	return r
}
