package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/repair"
)

const (
	capacity     = 1 << 40
	rebuildAfter = 30 * time.Minute
)

// testCluster is a cluster.Source on the real state machine. The test plays the drives, the controllers and the mover.
type testCluster struct {
	*Service
	t        *testing.T
	state    *cluster.State
	down     map[ident.Drive]bool
	used     uint64 // bytes on each drive
	progress repair.MoveProgress
	syncErr  error
	blobs    blobIndex
	// beforeExec runs before each command of the service. An error keeps the command from being applied.
	beforeExec func(*cluster.Command) error
}

// newCluster forms nodes n1, n2 and so on with profile 2+2. Node n1 answers.
func newCluster(t *testing.T, nodes, drives int) *testCluster {
	return newClusterAt(t, format.Newest, erasure.Profile{K: 2, M: 2}, nodes, drives)
}

func newClusterAt(t *testing.T, level uint32, profile erasure.Profile, nodes, drives int) *testCluster {
	c := &testCluster{t: t, state: cluster.NewState(), down: map[ident.Drive]bool{}, used: 1 << 30}
	c.Service = newService(Deps{Source: c, Router: &c.blobs, RebuildAfter: rebuildAfter,
		Progress: func(context.Context) (repair.MoveProgress, error) { return c.progress, nil }}, c.drive)
	c.apply(cluster.Command{Op: cluster.OpInit, ClusterID: ident.ID{1}, Format: cluster.FormatVersion, Expect: nodes, AccessKey: "root-access", Secret: "root-secret-value",
		CACert: []byte("cert"), CAKey: []byte("key"), GossipKey: make([]byte, 32)})
	c.apply(cluster.Command{Op: cluster.OpRaiseFormat, Format: level})
	for i := range nodes {
		c.join(fmt.Sprint("n", i+1), drives)
	}
	c.apply(cluster.Command{Op: cluster.OpForm, Profile: profile})
	return c
}

func (c *testCluster) View() *cluster.View { return c.state.View() }

func (c *testCluster) Sync(context.Context) (*cluster.View, error) { return c.View(), c.syncErr }

func (c *testCluster) Exec(_ context.Context, cmd *cluster.Command) (cluster.CommandResult, error) {
	entry, err := json.Marshal(cmd)
	if err == nil {
		err = c.View().CheckEntry(entry)
	}
	if err == nil && c.beforeExec != nil {
		err = c.beforeExec(cmd)
	}
	if err != nil {
		return cluster.CommandResult{}, err
	}
	res := c.state.Apply(cmd)
	return res, res.Err()
}

func (c *testCluster) drive(d *cluster.Drive) *admin.DriveInfo {
	if c.down[d.ID] {
		return nil
	}
	used := c.used * uint64(min(c.View().Loads()[d.ID].Slots, 1))
	return &admin.DriveInfo{State: "active", ShardBytes: used, FreeBytes: capacity - used}
}

func (c *testCluster) apply(cmd cluster.Command) cluster.CommandResult {
	c.t.Helper()
	cmd.RequestID = ident.New()
	res := c.state.Apply(&cmd)
	if err := res.Err(); err != nil {
		c.t.Fatal(err)
	}
	return res
}

func (c *testCluster) join(name string, drives int) {
	n := len(c.View().Nodes) + 1
	token, address := fmt.Sprintf("%064x", n), func(port int) string { return fmt.Sprintf("10.0.0.%d:%d", n, port) }
	c.apply(cluster.Command{Op: cluster.OpAddToken, Token: token, Expires: 1 << 50})
	node := c.apply(cluster.Command{Op: cluster.OpAddNode, Token: token,
		Node: &cluster.Node{Name: name, S3: address(9000), Admin: address(9001), Internode: address(9002), Gossip: address(9003)}}).Node
	for i := range drives {
		c.apply(cluster.Command{Op: cluster.OpAddDrive, Drive: &cluster.Drive{Node: node, UUID: ident.New(), Path: fmt.Sprint("/data/", i), Capacity: capacity}})
	}
}

// markOut has a drive go down and the cluster stop waiting for it.
func (c *testCluster) markOut(id ident.Drive) {
	c.down[id] = true
	c.apply(cluster.Command{Op: cluster.OpDriveHealth, Drives: []cluster.Drive{{ID: id, Incarnation: 1, DownSince: 1, Out: true}}})
}

// startMoves has the real controller make passes, an hour apart, so that none of its delays applies.
func (c *testCluster) startMoves() {
	c.t.Helper()
	now := time.Now()
	controller := NewRebalancer(newService(Deps{Source: c, Router: &c.blobs}, c.drive), func() time.Time { return now })
	for range 2 {
		if err := controller.Pass(c.t.Context()); err != nil {
			c.t.Fatal(err)
		}
		now = now.Add(time.Hour)
	}
}

// finishMoves ends the unfinished moves and reports whether there were any.
func (c *testCluster) finishMoves() bool {
	v := c.View()
	var finished []cluster.FinishedMove
	for _, p := range v.PGs {
		for _, m := range p.Moves {
			finished = append(finished, cluster.FinishedMove{PG: p.ID, Slot: m.Slot, Epoch: m.Epoch})
		}
	}
	for id := range v.Groups {
		if id != 0 {
			c.apply(cluster.Command{Op: cluster.OpFinishMoves, Group: id, Finished: finished})
		}
	}
	return len(finished) > 0
}

func (c *testCluster) moveShards() {
	c.t.Helper()
	for c.startMoves(); c.finishMoves(); {
		c.startMoves()
	}
}

// dropReplicas takes the drives that keep no metadata out of their groups.
func (c *testCluster) dropReplicas() {
	v := c.View()
	for id, g := range v.Groups {
		var staying []cluster.Replica
		for _, r := range g.Replicas {
			if v.Drives[r.Drive].KeepsMetadata() {
				staying = append(staying, r)
			}
		}
		c.apply(cluster.Command{Op: cluster.OpSetReplicas, Group: id, Replicas: staying})
	}
}

func onNodes(op string, names ...string) admin.LayoutRequest {
	return admin.LayoutRequest{Op: op, Selection: admin.Selection{Nodes: names}}
}

func onDrives(op string, ids ...uint32) admin.LayoutRequest {
	return admin.LayoutRequest{Op: op, Selection: admin.Selection{Drives: ids}}
}

func (c *testCluster) contains(text string, want []string) {
	c.t.Helper()
	for _, w := range want {
		if !strings.Contains(text, w) {
			c.t.Errorf("%q is missing in:\n%s", w, text)
		}
	}
}

// accepts makes a change and checks what the operator reads.
func (c *testCluster) accepts(req admin.LayoutRequest, want ...string) {
	c.t.Helper()
	change, err := c.ChangeLayout(c.t.Context(), req)
	var text strings.Builder
	if err != nil || table.LayoutChange(&text, &change) != nil {
		c.t.Fatalf("%+v: %v", req, err)
	}
	c.contains(text.String(), want)
}

// refuses checks the error of a change, and that nothing was proposed.
func (c *testCluster) refuses(req admin.LayoutRequest, kind oerr.Kind, want ...string) {
	c.t.Helper()
	before := c.View().Index
	_, err := c.ChangeLayout(c.t.Context(), req)
	if !oerr.Is(err, kind) || c.View().Index != before {
		c.t.Fatalf("%+v: got %v after %d commands, want %s and none", req, err, c.View().Index-before, kind)
	}
	c.contains(oerr.Message(err), want)
}

// reports checks the state and what the operator reads.
func (c *testCluster) reports(state admin.RebalanceState, want ...string) admin.Rebalance {
	c.t.Helper()
	r, err := c.Rebalance(c.t.Context())
	var text strings.Builder
	if err != nil || table.Rebalance(&text, &r) != nil || r.State != state {
		c.t.Fatalf("want %s, got %v\n%s", state, err, text.String())
	}
	c.contains(text.String(), want)
	return r
}

// blobIndex plays the metadata groups. Unless it is empty, group 2 has a blob in placement group 0,
// which has the cluster's first profile. The blob comes after a page without any.
type blobIndex struct {
	Router
	empty bool
	mute  ident.Group // it does not list its blobs
}

func (b *blobIndex) GroupQuery(_ context.Context, g ident.Group, q *metadata.Query) (*metadata.Answer, error) {
	switch {
	case q.Op != metadata.QueryPGBlobs && q.Op != metadata.QueryBlobs:
	case g == b.mute:
		return nil, errors.New("no leader")
	case q.After == "":
		return &metadata.Answer{Truncated: true, Next: "more"}, nil
	case g == 2 && !b.empty:
		return &metadata.Answer{Blobs: make([]metadata.BlobRef, 1)}, nil
	}
	return &metadata.Answer{}, nil
}
