// Package objecttest is for tests of what stands on a cluster's map and a metadata group: the engine and repair.
//
//	source.go  Source, a cluster's map
//	router.go  Router, one metadata group without Raft
package objecttest

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// Bucket is the name of the one bucket.
const Bucket = "bucket"

// groups is the number of placement groups.
const groups = 16

// Source is a cluster's map that tests change. It is safe for use by several goroutines.
type Source struct {
	view atomic.Pointer[cluster.View]
	next atomic.Pointer[cluster.View]
	err  atomic.Pointer[error]
}

// NewSource has nodes nodes with one drive each, and placement groups of profile p over them.
func NewSource(p erasure.Profile, nodes int) *Source {
	v := &cluster.View{Index: 1, Format: format.Newest, Formed: true, Profile: p, Epoch: 7, Nodes: map[ident.Node]*cluster.Node{}, Drives: map[ident.Drive]*cluster.Drive{},
		Buckets: map[string]*cluster.Bucket{}, ByID: map[ident.ID]*cluster.Bucket{}}
	for i := 1; i <= nodes; i++ {
		v.Nodes[ident.Node(i)] = &cluster.Node{ID: ident.Node(i)}
		v.Drives[ident.Drive(i)] = &cluster.Drive{ID: ident.Drive(i), Node: ident.Node(i), Incarnation: 1}
	}
	for pg := range groups { // every group begins at another drive
		g := cluster.PG{ID: ident.PG(pg), Profile: p, Epoch: 7}
		for i := range p.N() {
			g.Drives = append(g.Drives, ident.Drive((pg+i)%nodes+1))
		}
		v.PGs = append(v.PGs, g)
	}
	b := &cluster.Bucket{ID: ident.New(), Name: Bucket, State: cluster.BucketActive, Spans: []cluster.SpanRef{{Generation: 1, Group: 1}}}
	v.Buckets[b.Name], v.ByID[b.ID] = b, b
	s := &Source{}
	s.view.Store(v)
	return s
}

// View returns the map, which nobody may change.
func (s *Source) View() *cluster.View { return s.view.Load() }

// Set installs a map.
func (s *Source) Set(v *cluster.View) { s.view.Store(v) }

// Edit installs a changed copy of the map: nodes and drives are copied, the rest is shared.
func (s *Source) Edit(f func(*cluster.View)) {
	v := *s.view.Load()
	nodes, drives := map[ident.Node]*cluster.Node{}, map[ident.Drive]*cluster.Drive{}
	for id, n := range v.Nodes {
		c := *n
		nodes[id] = &c
	}
	for id, d := range v.Drives {
		c := *d
		drives[id] = &c
	}
	v.Nodes, v.Drives = nodes, drives
	f(&v)
	s.view.Store(&v)
}

// Moved returns a copy of v at the next epoch, in which a slot has begun to move to another drive.
func Moved(v *cluster.View, pg ident.PG, slot int, to ident.Drive) *cluster.View {
	next := Finished(v, pg, slot)
	next.Epoch = v.Epoch + 1
	sources := slices.DeleteFunc(slices.Clone(v.PGs[pg].Holders(uint8(slot))), func(d ident.Drive) bool { return d == to })
	p := &next.PGs[pg]
	p.Drives[slot] = to
	p.Moves = append(p.Moves, cluster.Move{Slot: uint8(slot), Sources: sources, Epoch: next.Epoch, Reason: cluster.MoveBalance})
	return next
}

// Finished returns a copy of v in which a slot's move has ended.
func Finished(v *cluster.View, pg ident.PG, slot int) *cluster.View {
	next := *v
	next.Index, next.PGs = v.Index+1, slices.Clone(v.PGs)
	p := &next.PGs[pg]
	p.Drives = slices.Clone(p.Drives)
	p.Moves = slices.DeleteFunc(slices.Clone(p.Moves), func(m cluster.Move) bool { return int(m.Slot) == slot })
	return &next
}

// SetNext has the next Sync install v: this node has not heard of it yet.
func (s *Source) SetNext(v *cluster.View) { s.next.Store(v) }

// FailSync has Sync return err from now on.
func (s *Source) FailSync(err error) { s.err.Store(&err) }

// Sync returns the newest map.
func (s *Source) Sync(context.Context) (*cluster.View, error) {
	if err := s.err.Load(); err != nil && *err != nil {
		return nil, *err
	}
	if v := s.next.Swap(nil); v != nil {
		s.view.Store(v)
	}
	return s.view.Load(), nil
}

// Exec applies OpMarkEncrypted and refuses all other commands.
func (s *Source) Exec(_ context.Context, cmd *cluster.Command) (cluster.CommandResult, error) {
	if cmd.Op == cluster.OpMarkEncrypted {
		s.Edit(func(v *cluster.View) {
			b := *v.Buckets[cmd.Bucket]
			b.MayEncrypt = true
			v.Buckets, v.ByID = maps.Clone(v.Buckets), maps.Clone(v.ByID)
			v.Buckets[b.Name], v.ByID[b.ID] = &b, &b
		})
		return cluster.CommandResult{}, nil
	}
	return cluster.CommandResult{}, oerr.Errorf("objecttest.exec", oerr.NotImplemented, "the map of a test takes no commands")
}
