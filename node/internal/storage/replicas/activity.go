package replicas

import (
	"time"

	"objstore/internal/ident"
)

// Activity calls f for each host, with the age of its oldest write in flight and its number of syncs.
func (h *Hosts) Activity(f func(drive ident.Drive, oldest time.Duration, done uint64)) {
	for _, d := range h.drives() {
		f(d.folder.Drive, max(0, d.OldestWrite()-tickInterval), d.Metrics().Syncs) // OldestWrite rounds up
	}
}

// ConfigLeader returns the node that leads group 0, or 0 if no local replica knows it.
func (h *Hosts) ConfigLeader() ident.Node {
	for _, d := range h.drives() {
		if leader := d.Leader(0); leader != 0 {
			return leader
		}
	}
	return 0
}
