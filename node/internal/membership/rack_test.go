package membership

import (
	"context"
	"log/slog"
	"testing"

	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/ident"
)

// stateSource is group 0's state machine without Raft.
type stateSource struct{ *cluster.State }

func (s stateSource) Sync(context.Context) (*cluster.View, error) { return s.View(), nil }

func (s stateSource) Exec(_ context.Context, cmd *cluster.Command) (cluster.CommandResult, error) {
	cmd.RequestID = ident.New()
	res := s.Apply(cmd)
	return res, res.Err()
}

func TestTheRackIsRecordedOnceTheFormatLevelAllowsIt(t *testing.T) {
	source := stateSource{cluster.NewState()}
	apply := func(cmd cluster.Command) {
		if _, err := source.Exec(t.Context(), &cmd); err != nil {
			t.Fatal(err)
		}
	}
	apply(cluster.Command{Op: cluster.OpInit, ClusterID: ident.New(), Format: cluster.FormatVersion, Expect: 1, AccessKey: "access", Secret: "secret-value",
		CACert: []byte("cert"), CAKey: []byte("key"), GossipKey: make([]byte, 32)})
	apply(cluster.Command{Op: cluster.OpAddNode, Node: &cluster.Node{Name: "n1", S3: "n1:1", Admin: "n1:2", Internode: "n1:3", Gossip: "n1:4"}})
	m := &Member{id: &Identity{Node: cluster.Node{ID: 1}, rack: "r1"}, view: source.View, log: slog.New(slog.DiscardHandler)}
	if index := source.View().Index; m.recordRack(t.Context(), source) || source.View().Index != index {
		t.Fatal("the rack was proposed at level 1")
	}
	apply(cluster.Command{Op: cluster.OpRaiseFormat, Format: format.Serving})
	for _, m.id.rack = range []string{"r1", "r2", ""} {
		if !m.recordRack(t.Context(), source) || source.View().Nodes[1].Rack != m.id.rack {
			t.Fatalf("the map has rack %q, expected %q", source.View().Nodes[1].Rack, m.id.rack)
		}
	}
	if index := source.View().Index; !m.recordRack(t.Context(), source) || source.View().Index != index {
		t.Fatal("an unchanged rack was proposed again")
	}
}

func TestANodeThatStartsWithoutItsLabelKeepsIt(t *testing.T) {
	v := &cluster.View{Formed: true, Format: format.Newest, Nodes: map[ident.Node]*cluster.Node{1: {Rack: "a"}, 2: {Rack: "b"}}}
	m := &Member{id: &Identity{Node: cluster.Node{ID: 1}}, view: func() *cluster.View { return v }, log: slog.New(slog.DiscardHandler)}
	if !m.recordRack(t.Context(), nil) { // it proposes nothing
		t.Fatal("the node will try again")
	}
}
