package control

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"objstore/admin/table"
	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

// member is a node as the others can tell it.
type member struct {
	Drives
	released, hung bool
	release05      bool
	down           bool
	drivesFailed   bool
	diskErr        error
	checkErr       error
	folders        atomic.Uint32
	service        *Service
}

func (m *member) Format() uint32 { return m.folders.Load() }

func (m *member) CheckWritable(context.Context) error { return m.checkErr }

func (m *member) RaiseFormat(level uint32) error {
	if m.diskErr == nil && !m.drivesFailed {
		m.folders.Store(level)
	}
	return m.diskErr
}

// upgradeRig is group 0's real state machine and one Service for each node. It fakes the network and the folders.
type upgradeRig struct {
	t       *testing.T
	state   *cluster.State
	members map[ident.Node]*member
	// afterCheck runs once, when node 1 is asked to raise its folders.
	afterCheck func()
	// rolledBack runs the release from the second step of a finalize on.
	rolledBack ident.Node
	execErr    error
}

func newUpgradeRig(t *testing.T) *upgradeRig {
	c := &upgradeRig{t: t, state: cluster.NewState(), members: map[ident.Node]*member{}}
	c.apply(cluster.Command{Op: cluster.OpInit, ClusterID: ident.New(), Format: 1, Expect: 3, AccessKey: "access", Secret: "not-a-secret",
		CACert: []byte("certificate"), CAKey: []byte("key"), GossipKey: make([]byte, 32)})
	for id := range ident.Node(4) {
		m := &member{}
		m.folders.Store(1)
		m.service = New(Deps{Version: "new", Source: c, Caller: c, Drives: m})
		c.members[id+1] = m
	}
	c.join()
	c.join()
	c.join()
	return c
}

func (c *upgradeRig) apply(cmd cluster.Command) {
	cmd.RequestID = ident.New()
	if err := c.state.Apply(&cmd).Err(); err != nil {
		c.t.Error(err)
	}
}

func (c *upgradeRig) join() {
	n := len(c.View().Nodes) + 1
	token, addr := fmt.Sprintf("%064x", n), fmt.Sprintf("n%d:1", n)
	c.apply(cluster.Command{Op: cluster.OpAddToken, Token: token, Expires: 1})
	c.apply(cluster.Command{Op: cluster.OpAddNode, Token: token,
		Node: &cluster.Node{Name: fmt.Sprint("n", n), S3: addr, Admin: addr, Internode: addr, Gossip: addr}})
}

func (c *upgradeRig) View() *cluster.View                         { return c.state.View() }
func (c *upgradeRig) Sync(context.Context) (*cluster.View, error) { return c.View(), nil }
func (c *upgradeRig) Send(ident.Node, wire.Method, []byte) bool   { return false }

func (c *upgradeRig) Exec(_ context.Context, cmd *cluster.Command) (cluster.CommandResult, error) {
	if c.execErr != nil {
		return cluster.CommandResult{}, c.execErr
	}
	return c.state.Apply(cmd), nil
}

func (c *upgradeRig) Call(ctx context.Context, id ident.Node, method wire.Method, req []byte) (reply []byte, err error) {
	m, raising := c.members[id], method == wire.MethodRaiseFolders
	if id == 1 && raising && c.afterCheck != nil {
		c.afterCheck()
		c.afterCheck = nil
	}
	switch {
	case m.down:
		return nil, fmt.Errorf("node %d, not tried again yet: node %[1]d: connection refused", id)
	case m.hung:
		<-ctx.Done()
		return nil, ctx.Err()
	case m.released || (m.release05 && method == wire.MethodQueryLeased) || (raising && id == c.rolledBack):
		return nil, oerr.Errorf("wire.serve", oerr.NotImplemented, "method %d is not known here", method)
	}
	m.service.Serve(func(served wire.Method, _ wire.Role, h wire.Handler) {
		if served == method {
			reply, err = h(ctx, wire.Peer{}, req)
		}
	})
	return reply, err
}

// expectStatus checks the printed status.
func (c *upgradeRig) expectStatus(texts ...string) {
	c.t.Helper()
	var out strings.Builder
	u, err := c.members[1].service.UpgradeStatus(c.t.Context())
	if err = errors.Join(err, table.Upgrade(&out, &u)); err != nil {
		c.t.Fatal(err)
	}
	for _, text := range texts {
		if !strings.Contains(out.String(), text) {
			c.t.Errorf("%q is missing in\n%s", text, out.String())
		}
	}
}

// expectRefusal checks that finalizing fails with the texts and leaves the level alone.
func (c *upgradeRig) expectRefusal(texts ...string) {
	c.t.Helper()
	_, err := c.members[1].service.FinalizeUpgrade(c.t.Context())
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) || c.View().Format != 1 {
			c.t.Fatalf("finalize returned %v at level %d, expected %q", err, c.View().Format, text)
		}
	}
}

// expectFinalized finalizes through another node and checks every member's folders.
func (c *upgradeRig) expectFinalized() {
	c.t.Helper()
	u, err := c.members[2].service.FinalizeUpgrade(c.t.Context())
	if err != nil || u.Format != format.Newest || c.View().Format != format.Newest {
		c.t.Fatalf("finalize returned %+v, %v at level %d", u, err, c.View().Format)
	}
	for id, n := range c.View().Nodes {
		if got := c.members[id].folders.Load(); !n.Removed && got != format.Newest {
			c.t.Errorf("node %d has folders of format %d", id, got)
		}
	}
	c.expectStatus(fmt.Sprintf("FINALIZED: the cluster is at format level %d.", format.Newest), "No action needed")
}

func TestFinalizeNamesEveryNodeInTheWayAndChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newUpgradeRig(t)
		c.members[2].released, c.members[3].hung = true, true
		c.expectStatus("NOT FINALIZED", "Start node n3", "recover --lost", "Stop all nodes, upgrade node n2")
		c.expectRefusal("node n2 supports only level 1", "node n3: timed out", "recover --lost")
		c.members[2].released, c.members[3].hung = false, false
		c.expectStatus("Every node can be rolled back", "Next: objstore admin upgrade finalize")
		c.expectFinalized()
		c.members[3].hung = true
		c.expectFinalized() // repeating it needs nobody
	})
}

func TestFinalizeGivesTheAdviceOfTheStatus(t *testing.T) {
	c := newUpgradeRig(t)
	c.apply(cluster.Command{Op: cluster.OpRaiseFormat, Format: format.Serving})
	const start = "Start node n3, or check the network. If a node is lost for good, replace it before you finalize."
	for _, tc := range []struct {
		down, released bool
		cause, advice  string
	}{
		{true, false, "node n3: connection refused", start},
		{false, true, "node n3 supports only level 1", "Upgrade node n3 now."},
	} {
		c.members[3].down, c.members[3].released = tc.down, tc.released
		c.expectStatus("Next: " + tc.advice + "\n")
		_, err := c.members[1].service.FinalizeUpgrade(t.Context())
		if want := fmt.Sprintf("cannot finalize format level %d: %s. %s", format.Newest, tc.cause, tc.advice); oerr.Message(err) != want {
			t.Errorf("got %q, want %q", oerr.Message(err), want)
		}
	}
}

func TestAnInterruptedFinalizeKeepsTheLevelAndCanBeRepeated(t *testing.T) {
	for cause, interrupt := range map[string]func(*upgradeRig){
		"node n3 supports only level 1": func(c *upgradeRig) { c.rolledBack = 3 },
		"read-only file system":         func(c *upgradeRig) { c.members[3].diskErr = errors.New("read-only file system") },
		"node n3 has no usable":         func(c *upgradeRig) { c.members[3].drivesFailed = true },
		"node 4 joined":                 func(c *upgradeRig) { c.afterCheck = c.join },
		"no quorum":                     func(c *upgradeRig) { c.execErr = errors.New("no quorum") },
	} {
		t.Run(cause, func(t *testing.T) {
			c := newUpgradeRig(t)
			interrupt(c)
			c.expectRefusal(cause, "run objstore admin upgrade finalize again")
			c.expectStatus("Finalizing has begun, so nodes n1")
			c.rolledBack = 0
			c.members[3].diskErr = nil
			c.members[3].drivesFailed = false
			c.execErr = nil
			c.expectFinalized()
		})
	}
}

func TestTheStatusNamesANodeOfRelease05(t *testing.T) {
	c := newUpgradeRig(t)
	c.apply(cluster.Command{Op: cluster.OpRaiseFormat, Format: format.Serving})
	c.members[3].release05 = true
	c.expectStatus("MIXED", "Upgrade node n3")
	c.members[3].release05 = false
	c.expectStatus("NOT FINALIZED", "objstore admin upgrade finalize")
}

func TestARemovedNodeIsNotWaitedFor(t *testing.T) {
	c := newUpgradeRig(t)
	c.members[3].released = true
	c.apply(cluster.Command{Op: cluster.OpUpdateNode, Node: &cluster.Node{ID: 3, Removed: true}})
	c.expectFinalized()
}

func FuzzUpgradeMessages(f *testing.F) {
	f.Add([]byte(`{"version":"v","oldest":1,"newest":3,"folders":2,"later":true}`))
	f.Add([]byte(`{}`))
	f.Add(encodeLevel(0))
	f.Add(encodeLevel(format.Newest))
	f.Add(encodeLevel(format.Newest + 1))
	f.Fuzz(func(t *testing.T, data []byte) {
		if r, err := decodeVersion(data, nil); err == nil && (r.Oldest == 0 || r.Newest < r.Oldest) {
			t.Fatalf("accepted %+v", r)
		}
		m := &member{}
		_, err := New(Deps{Drives: m}).handleRaiseFolders(t.Context(), wire.Peer{}, data)
		if err != nil && !oerr.Is(err, oerr.InvalidArgument) {
			t.Fatal(err)
		}
		if level := m.Format(); (err == nil || level != 0) && (level < format.Oldest || level > format.Newest) {
			t.Fatalf("raised the folders to level %d, which this binary cannot open", level)
		}
	})
}

func TestAFullDriveStopsFinalizingBeforeAnyRollbackEnds(t *testing.T) {
	c := newUpgradeRig(t)
	c.members[3].checkErr = errors.New("data folder /d1 is full")
	c.expectRefusal("cannot finalize", "node n3", "/d1 is full")
	for id, m := range c.members {
		if m.Format() != 1 {
			t.Errorf("node %d has raised its folders", id)
		}
	}
	c.members[3].checkErr = nil
	c.expectFinalized()
}
