package startguard

import (
	"encoding/json"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/wire"
)

func TestAnOutdatedRequestOfTheRunningProcessIsNoTwin(t *testing.T) {
	n1, n2, _ := startAll(t)
	for called, o := range map[*process]op{n1: opProbe, n2: opWatch} {
		start, _ := n1.guard.current()
		start.Count--
		start.Lock = ident.ID{}
		for twins, id := range []ident.ID{start.ID, ident.New()} {
			start.ID = id
			req, err := json.Marshal(request{Op: o, Start: start})
			must(t, err)
			_, err = called.guard.handle(t.Context(), wire.Peer{Node: n1.id}, req)
			must(t, err)
			if got := called.guard.Twins(); len(got) != twins {
				t.Errorf("%s: got %+v, want %d twins", o, got, twins)
			}
		}
	}
}
