package clientport

import (
	"slices"
	"time"
)

const (
	// reportFor is how long a failure is shown after its last occurrence. A client that has left
	// cannot clear it.
	reportFor = 10 * time.Minute
	maxNamed  = 8
)

// PathReport describes the paths of one port to operators.
type PathReport struct {
	NoAnswers int64    // attempts and retries without an answer, since the start
	Broken    int      // clients that answer on another port, but not on this one
	Clients   []string // the first few of those
	// Silent means that no client has answered on the port since a path broke, or since several
	// clients failed in a row. One dead client never causes it.
	Silent bool
}

// Report describes a port.
func (h *Health) Report(port string) PathReport {
	h.mu.Lock()
	defer h.mu.Unlock()
	p := h.portLocked(port)
	r := PathReport{NoAnswers: p.noAnswers}
	for client, f := range p.failures {
		if time.Since(f.last) >= reportFor {
			continue
		}
		if f.broken {
			r.Broken++
			r.Clients = append(r.Clients, client.String())
		}
		r.Silent = r.Silent || p.suspect() || (f.broken && p.answered.Before(f.first))
	}
	slices.Sort(r.Clients)
	r.Clients = r.Clients[:min(len(r.Clients), maxNamed)]
	return r
}
