package transport

import (
	"time"

	"objstore/internal/base/cadence"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
)

// nameInterval is the time between two checks of the peers' names. The cache decides when a check needs a lookup.
const nameInterval = 2 * time.Second

// Lookup is the result of the last DNS lookup of a peer's host name.
type Lookup struct {
	Err   error // nil if the lookup succeeded, or the peer has no host name
	Known bool  // an address is known, possibly from an earlier lookup
}

func (t *Transport) lookup(id ident.Node) Lookup {
	addr, _ := t.cfg.Resolve(id) // without an address, there is nothing to look up
	known, err := t.cfg.Names.Check(addr)
	return Lookup{Err: err, Known: known}
}

// watchNames logs when a peer's name stops or resumes resolving, until Close. Open connections would
// otherwise hide the fault until a node restarts.
func (t *Transport) watchNames() {
	var failed map[ident.Node]bool
	for retry.Pause(t.open, cadence.Align(nameInterval)) {
		failing := map[ident.Node]bool{}
		for _, id := range t.cfg.Peers() {
			l := t.lookup(id)
			failing[id] = l.Err != nil
			if failing[id] && !failed[id] {
				t.cfg.Log.Warn("cannot resolve a node's host name: check its DNS record, and the name servers in /etc/resolv.conf",
					"node", id, "using_last_address", l.Known, "error", l.Err)
			} else if failed[id] && !failing[id] {
				t.cfg.Log.Info("a node's host name resolves again", "node", id)
			}
		}
		failed = failing
	}
}
