package gossip

import (
	"testing"

	"objstore/internal/ident"
)

func TestKeysChangeWhileGossipRuns(t *testing.T) {
	cluster, s := ident.New(), &seeds{}
	old, next := config(1, cluster, 1, s).Keys[0], config(1, cluster, 2, s).Keys[0]
	a, b := start(t, config(1, cluster, 1, s), s), start(t, config(2, cluster, 1, s), s)
	outdated := start(t, config(3, cluster, 1, &seeds{}), &seeds{})
	for step, keys := range [][][]byte{{old, next}, {next, old}, {next}} {
		for _, g := range []*Gossip{a, b} {
			if err := g.SetKeys(keys); err != nil {
				t.Fatal(err)
			}
			if _, err := a.list.Join([]string{b.Addr()}); err != nil {
				t.Fatalf("step %d: %v", step, err)
			}
		}
	}
	if err := outdated.SetKeys([][]byte{old, next}); err != nil { // it could read an answer
		t.Fatal(err)
	}
	if _, err := outdated.list.Join([]string{a.Addr()}); err == nil {
		t.Error("the old key still works")
	}
	if a.SetKeys(nil) == nil {
		t.Error("gossip accepted having no key")
	}
}
