package router

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata/host"
)

// follower is a replica of group 0 that follows node 2 and has applied everything, whatever the view shows.
type follower struct{ host.API }

func (follower) Leader(ident.Group) ident.Node { return 2 }
func (follower) Status() []host.GroupStatus    { return []host.GroupStatus{{Applied: 1 << 40}} }
func (follower) Propose(context.Context, ident.Group, []byte) (host.Applied, error) {
	return host.Applied{}, oerr.Errorf("test", oerr.NotLeader, "a follower")
}

// leader2 answers group-0 commands at node 2 and remembers them.
type leader2 struct {
	t     *testing.T
	cmds  []cluster.Command
	first func() ([]byte, error) // the answer to the first
}

func (l *leader2) Send(ident.Node, wire.Method, []byte) bool { return true }
func (l *leader2) Call(_ context.Context, node ident.Node, _ wire.Method, req []byte) ([]byte, error) {
	if node != 2 {
		return notLeader(2), nil
	}
	var cmd cluster.Command
	if err := json.Unmarshal(req, &cmd); err != nil && len(req) > 0 { // a sync has no body
		l.t.Error(err)
	}
	if l.cmds = append(l.cmds, cmd); len(l.cmds) == 1 {
		return l.first()
	}
	return append(binary.LittleEndian.AppendUint64([]byte{statusDone}, 9), "{}"...), nil
}

// following is the window of node 1, whose view is that of entry 5000.
func following(l *leader2) *Group0 {
	return NewGroup0(Group0Deps{Self: 1, Caller: l, Replicas: func(ident.Group) []host.API { return []host.API{follower{}} }},
		&cluster.View{Index: 5000, Nodes: map[ident.Node]*cluster.Node{1: {ID: 1}, 2: {ID: 2}}})
}

// TestASyncWaitsForTheViewNotForTheReplica: a bucket that the old view lacks would be answered 404 although it is there.
func TestASyncWaitsForTheViewNotForTheReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := following(&leader2{t: t, first: func() ([]byte, error) { return binary.LittleEndian.AppendUint64([]byte{statusDone}, 5001), nil }})
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			time.Sleep(time.Second) // fake: the replica has applied the entry, and the view of it is being made
			g.Publish(&cluster.View{Index: 5001, Buckets: map[string]*cluster.Bucket{"new": {}}})
			g.Publish(&cluster.View{Index: 4999}) // of another replica here, which lags
		})
		if v, err := g.Sync(t.Context()); err != nil || v.Buckets["new"] == nil {
			t.Errorf("a view without the bucket, %v", err)
		}
		wg.Wait()
		if g.View().Index != 5001 {
			t.Errorf("the view went back to that of entry %d", g.View().Index)
		}
	})
}

func TestACommandToGroup0SaysItsFirstIndexOnceATryMayHaveBeenProposed(t *testing.T) {
	for _, tc := range []struct {
		name  string
		first func() ([]byte, error)
		want  uint64
	}{
		{"a lost reply", func() ([]byte, error) { return nil, oerr.Errorf("test", oerr.Unavailable, "the connection broke") }, 5000},
		{"no leader", func() ([]byte, error) { return notLeader(0), nil }, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := &leader2{t: t, first: tc.first}
			g := following(l)
			cmd := &cluster.Command{Op: cluster.OpSetSetting}
			if _, err := g.Exec(t.Context(), cmd); err != nil {
				t.Fatal(err)
			}
			if len(l.cmds) != 2 || l.cmds[0].FirstIndex != 0 || l.cmds[1].FirstIndex != tc.want || l.cmds[0].RequestID != l.cmds[1].RequestID {
				t.Errorf("%s: commands %+v, expected the second with first index %d", tc.name, l.cmds, tc.want)
			}
			if cmd.FirstIndex != 0 {
				t.Errorf("%s: the caller's command has first index %d", tc.name, cmd.FirstIndex)
			}
		})
	}
}

// leading is a replica that leads group 0 on node 1 and counts its proposals.
type leading struct {
	host.API
	proposed *int
}

func (leading) Leader(ident.Group) ident.Node { return 1 }
func (l leading) Propose(context.Context, ident.Group, []byte) (host.Applied, error) {
	*l.proposed++
	return host.Applied{}, nil
}

func TestTheLeaderDoesNotProposeWhatWouldStopGroup0(t *testing.T) {
	for req, want := range map[string]int{
		`{"op":"form"}`: 1, `{"op":"drain"}`: 0, `{"op":"form","color":1}`: 0, `{"op":"raise_format","format":99}`: 0, `{"op":"retire_replicas"}`: 0,
	} {
		proposed := 0
		replicas := func(ident.Group) []host.API { return []host.API{leading{proposed: &proposed}} }
		g := NewGroup0(Group0Deps{Self: 1, Replicas: replicas}, &cluster.View{Format: 1})
		_, err := g.handleExec(t.Context(), wire.Peer{}, []byte(req))
		if proposed != want || (err == nil) != (want == 1) {
			t.Errorf("%s: %d proposals, %v", req, proposed, err)
		}
	}
}
