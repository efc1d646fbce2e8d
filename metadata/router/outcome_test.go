package router

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"testing"
	"testing/synctest"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata"
	"objstore/metadata/host"
)

// fixedReplica is a replica on node 1 that gives every proposal the same answer.
type fixedReplica struct {
	host.API
	applied host.Applied
	err     error
}

func (r *fixedReplica) Leader(ident.Group) ident.Node { return 1 }
func (r *fixedReplica) Status() []host.GroupStatus    { return nil }
func (r *fixedReplica) alone(ident.Group) []host.API  { return []host.API{r} }
func (r *fixedReplica) Propose(context.Context, ident.Group, []byte) (host.Applied, error) {
	return r.applied, r.err
}

func (r *fixedReplica) ReadIndex(context.Context, ident.Group) (uint64, error) {
	return r.applied.Index, r.err
}

func TestAProposalThatTheLocalLeaderLostIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		replica := &fixedReplica{err: oerr.Errorf("test", oerr.OutcomeUnknown, "leadership was lost")}
		view := viewWith(ident.New(), 1)
		view.Groups[7].Replicas = []cluster.Replica{{ID: 1, Node: 1}}
		r := New(Deps{Self: 1, Source: &source{view: view}, Replicas: replica.alone})
		cmd := deleteCmd()
		if _, err := r.Command(t.Context(), "b", cmd); !oerr.Is(err, oerr.OutcomeUnknown) {
			t.Errorf("for this node: %v, expected outcome unknown", err)
		}
		request := cmd.Append(binary.LittleEndian.AppendUint32(nil, 7))
		if _, err := r.handlePropose(t.Context(), wire.Peer{}, request); !oerr.Is(err, oerr.OutcomeUnknown) {
			t.Errorf("for another node: %v, expected outcome unknown", err)
		}
		*replica = fixedReplica{applied: host.Applied{Index: 9, Data: (&metadata.Result{Seq: 5}).Append(nil)}}
		if res, err := r.Command(t.Context(), "b", deleteCmd()); err != nil || res.Seq != 5 {
			t.Errorf("with a stable leader: %+v, %v", res, err)
		}
	})
}

func TestACommandToGroup0SucceedsOnlyWhenItIsAppliedAndVisible(t *testing.T) {
	const viewIndex = 50
	refusal, err := json.Marshal(cluster.CommandResult{Code: 1 + uint8(oerr.StaleEpoch)})
	if err != nil {
		t.Fatal(err)
	}
	applied := func(index uint64, result string) fixedReplica {
		return fixedReplica{applied: host.Applied{Index: index, Data: []byte(result)}}
	}
	for name, c := range map[string]struct {
		replica fixedReplica
		want    oerr.Kind
	}{
		"lost":            {fixedReplica{err: oerr.Errorf("test", oerr.OutcomeUnknown, "lost")}, oerr.OutcomeUnknown},
		"not in the view": {applied(viewIndex+1, "{}"), oerr.OutcomeUnknown},
		"refused":         {applied(viewIndex, string(refusal)), oerr.StaleEpoch},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := NewGroup0(Group0Deps{Self: 1, Replicas: c.replica.alone},
				&cluster.View{Index: viewIndex, Nodes: map[ident.Node]*cluster.Node{1: {ID: 1}}})
			if _, err := g.Exec(t.Context(), &cluster.Command{Op: cluster.OpRemoveBucket}); !oerr.Is(err, c.want) {
				t.Errorf("%s: got %v, expected %v", name, err, c.want)
			}
			c.replica = applied(viewIndex, "{}")
			if _, err := g.Exec(t.Context(), &cluster.Command{Op: cluster.OpRemoveBucket}); err != nil {
				t.Errorf("%s, then applied: %v", name, err)
			}
		})
	}
}
