package replicas

import (
	"sync"

	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/metadata/host"
)

// newMetadataMachine returns the state machine of one host's metadata groups. It calls changed, which
// may be nil, once a change of a bucket's log is visible. Apply reports it earlier, when only a
// query that costs a Raft round trip would find it.
func newMetadataMachine(changed func(ident.Group, ident.ID)) *metadata.Machine {
	m := metadata.NewMachine()
	if changed == nil {
		return m
	}
	var mu sync.Mutex
	pending := map[ident.ID]ident.Group{}
	m.OnLogChanged = func(g ident.Group, bucket ident.ID) {
		mu.Lock()
		defer mu.Unlock()
		pending[bucket] = g
	}
	m.OnApplied = func(applied ident.Group, _ uint64) {
		mu.Lock()
		defer mu.Unlock()
		for bucket, g := range pending {
			if g == applied {
				delete(pending, bucket)
				changed(g, bucket)
			}
		}
	}
	return m
}

// Leader is a replica on this node that leads a metadata group.
type Leader struct {
	Group ident.Group
	Term  uint64
	host  *host.Host
}

// Leaders lists the leading replicas, without that of group 0.
func (h *Hosts) Leaders() (leaders []Leader) {
	for _, d := range h.drives() {
		for _, s := range d.Status() {
			if s.Group != 0 && leading(&s) {
				leaders = append(leaders, Leader{s.Group, s.Term, d.Host})
			}
		}
	}
	return leaders
}

// Ask answers from the rows that the replica has applied. It is not linearizable.
func (l Leader) Ask(q *metadata.Query) (answer *metadata.Answer, refusal error) {
	err := l.host.View(l.Group, func(r host.Reader) error {
		answer, refusal = metadata.Ask(r, q)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return answer, refusal
}
