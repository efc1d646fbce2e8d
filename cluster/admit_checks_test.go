package cluster

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"objstore/cluster/pki"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata/host"
)

// joinCluster is a cluster with real keys whose node 1 admits others.
type joinCluster struct {
	*driver
	admitter Admitter
	running  map[ident.Node]bool
	onExec   func(*Command) error // runs before each command of the admitter; an error drops the command
}

var joinTime = time.UnixMilli(1000) // the driver's clock

func newJoinCluster(t *testing.T, level uint32, expect, nodes int) *joinCluster {
	t.Helper()
	ca, err := pki.NewCA(testID(1), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	creds := &pki.Credentials{Node: 1, SealKey: pki.NewSealKey()}
	cmd, err := Init(ca, creds.SealKey, make([]byte, 32), expect, "root-access", "root-secret-value")
	if err != nil {
		t.Fatal(err)
	}

	c := &joinCluster{driver: newDriver(t), running: map[ident.Node]bool{}}
	c.ok(*cmd)
	if level > format.Oldest {
		c.ok(Command{Op: OpRaiseFormat, Format: level})
	}
	for i := 1; i <= nodes; i++ {
		c.running[c.join(i, 1<<40, 1<<40)] = true
	}
	c.admitter = Admitter{Source: c, Credentials: creds, CanReplace: func(*View, ident.Node) error { return nil },
		Running: func(n *Node) bool { return c.running[n.ID] }}
	return c
}

func (c *joinCluster) View() *View                         { return c.s.View() }
func (c *joinCluster) Sync(context.Context) (*View, error) { return c.s.View(), nil }

func (c *joinCluster) Exec(_ context.Context, cmd *Command) (CommandResult, error) {
	if c.onExec != nil {
		if err := c.onExec(cmd); err != nil {
			return CommandResult{}, err
		}
	}
	return c.apply(*cmd), nil
}

// request returns a resumable request with a new token, under the name and addresses of testNode(i).
func (c *joinCluster) request(i int, replaces ident.Node) *pki.JoinRequest {
	c.t.Helper()
	token, err := NewJoinToken(c.t.Context(), c, joinTime, time.Hour, replaces)
	if err != nil {
		c.t.Fatal(err)
	}
	_, csr, err := pki.NewKey()
	if err != nil {
		c.t.Fatal(err)
	}
	n, req := testNode(i), pki.NewJoinRequest(token, csr)
	req.Name = n.Name
	req.S3 = n.S3
	req.Admin = n.Admin
	req.Internode = n.Internode
	req.Gossip = n.Gossip
	req.Drives = []pki.JoinDrive{{UUID: ident.New(), Path: "/d1", Capacity: 1 << 40}, {UUID: ident.New(), Path: "/d2", Capacity: 1 << 40}}
	req.Levels = pki.JoinLevels{Oldest: format.Oldest, Newest: format.Newest}
	req.StartID = req.ResumeID()
	return req
}

func (c *joinCluster) admit(req *pki.JoinRequest) (*pki.JoinReply, error) {
	return c.admitter.Admit(c.t.Context(), joinTime, req)
}

func (c *joinCluster) mustAdmit(req *pki.JoinRequest) *pki.JoinReply {
	c.t.Helper()
	reply, err := c.admit(req)
	if err != nil {
		c.t.Fatal(err)
	}
	return reply
}

// mustRefuse checks that req is refused with this text, and changes neither its token nor the members.
func (c *joinCluster) mustRefuse(req *pki.JoinRequest, text string) {
	c.t.Helper()
	before, hash := c.View(), pki.HashSecret(req.Secret)
	if _, err := c.admit(req); err == nil || !strings.Contains(err.Error(), text) {
		c.t.Fatalf("got %v, expected a refusal with %q", err, text)
	}
	if after := c.View(); !reflect.DeepEqual(after.Nodes, before.Nodes) || after.HasToken(hash, joinTime) != before.HasToken(hash, joinTime) {
		c.t.Fatal("a refused join changed the members or used its token")
	}
}

func (c *joinCluster) members() (ids []ident.Node) {
	for _, id := range sortedKeys(c.View().Nodes) {
		if !c.View().Nodes[id].Removed {
			ids = append(ids, id)
		}
	}
	return ids
}

func (c *joinCluster) overflowDedupWindow() {
	for i := range DedupWindow + 1 {
		c.ok(Command{Op: OpSetSetting, Settings: map[string]string{"filler": fmt.Sprint(i)}})
	}
}

func TestAJoinResumesAfterAnyCommandWithoutTheDedupWindow(t *testing.T) {
	for _, replaces := range []ident.Node{0, 3} {
		for commands := range 4 {
			t.Run(fmt.Sprintf("replaces %d, stopped after %d commands", replaces, commands), func(t *testing.T) {
				c := newJoinCluster(t, format.Newest, 4, 4)
				c.ok(Command{Op: OpForm})
				req, left := c.request(5, replaces), commands
				c.onExec = func(*Command) error {
					left--
					if left < 0 {
						return oerr.Errorf("test", oerr.Unavailable, "the member was killed")
					}
					return nil
				}
				_, _ = c.admit(req) // the joiner never sees this answer
				c.onExec = nil
				c.overflowDedupWindow()
				req.Internode = "10.9.9.9:9002"
				now := joinTime
				if commands > 0 {
					now = now.Add(1000 * time.Hour) // the token is used up, and long expired
				}
				reply, err := c.admitter.Admit(t.Context(), now, req)
				if err != nil {
					t.Fatal(err)
				}
				drives, incarnations := []ident.Drive{9, 10}, []ident.Incarnation(nil)
				if replaces != 0 {
					drives, incarnations = []ident.Drive{5, 6}, []ident.Incarnation{2, 2}
				}
				if reply.Node != 5 || len(c.View().Nodes) != 5 || !reflect.DeepEqual(reply.Drives, drives) || !reflect.DeepEqual(reply.Incarnations, incarnations) {
					t.Errorf("%s, incarnations %v, %d nodes in the map", reply, reply.Incarnations, len(c.View().Nodes))
				}
			})
		}
	}
}

func TestOnlyTheHolderOfARequestResumesIt(t *testing.T) {
	c := newJoinCluster(t, format.Newest, 2, 1)
	req := c.request(2, 0)
	c.mustAdmit(req)
	c.overflowDedupWindow()
	other := c.request(3, 0)
	for name, change := range map[string]func(*pki.JoinRequest){
		"key":        func(r *pki.JoinRequest) { r.CSR = other.CSR },
		"secret":     func(r *pki.JoinRequest) { r.Secret = make([]byte, len(r.Secret)) },
		"request ID": func(r *pki.JoinRequest) { r.RequestID = ident.New() },
		"drives":     func(r *pki.JoinRequest) { r.Drives = other.Drives },
	} {
		changed := *req
		change(&changed)
		if reply, err := c.admit(&changed); err == nil {
			t.Errorf("another %s: %s", name, reply)
		}
	}
	c.mustAdmit(req)
	c.ok(Command{Op: OpUpdateNode, Node: &Node{ID: 2, StartID: ident.New()}})
	c.mustRefuse(req, "unknown or used up") // the node has started
}

func TestAJoinerMustSupportTheClustersLevel(t *testing.T) {
	c := newJoinCluster(t, format.Newest, 3, 1)
	req := c.request(2, 0)
	levels := req.Levels
	req.Levels = pki.JoinLevels{Oldest: format.Oldest, Newest: format.Newest - 1}
	c.mustRefuse(req, "upgrade objstore on that node")
	req.Levels = pki.JoinLevels{Oldest: format.Newest + 1, Newest: format.Newest + 1}
	c.mustRefuse(req, "objstore admin upgrade finalize")
	req.Levels = levels
	if reply := c.mustAdmit(req); reply.Format != format.Newest {
		t.Errorf("the reply has level %d", reply.Format)
	}
}

// An old binary stops at an entry that names a level above its own.
func TestAJoinNamesNoLevelThatAMemberMayLack(t *testing.T) {
	for level := uint32(format.Oldest); level <= format.Newest; level++ {
		c := newJoinCluster(t, level, 3, 1)
		c.onExec = func(cmd *Command) error {
			if cmd.Format > level {
				t.Errorf("at level %d, %s names level %d", level, cmd.Op, cmd.Format)
			}
			return nil
		}
		c.mustAdmit(c.request(2, 0))
	}
}

func TestAJoinerIsRemovedIfTheLevelRisesPastIt(t *testing.T) {
	c := newJoinCluster(t, format.Oldest, 3, 1)
	req := c.request(2, 0)
	req.Levels.Newest = format.Newest - 1
	c.onExec = func(*Command) error {
		c.onExec = nil
		c.ok(Command{Op: OpRaiseFormat, Format: format.Newest})
		return nil
	}
	if _, err := c.admit(req); !oerr.Is(err, oerr.InvalidArgument) || len(c.members()) != 1 {
		t.Fatalf("got %v, members %v", err, c.members())
	}
}

func TestOfTwoConcurrentJoinsOnlyOneGetsTheLastPlace(t *testing.T) {
	c := newJoinCluster(t, format.Newest, 3, 3)
	c.ok(Command{Op: OpForm, PGCount: 16})
	for i := 4; i < host.MaxMembers; i++ {
		c.running[c.join(i, 1<<40)] = true
	}
	first, second := c.request(host.MaxMembers, 0), c.request(host.MaxMembers+1, 0)
	c.onExec = func(*Command) error { // both have passed the check when the first is added
		c.onExec = nil
		c.mustAdmit(first)
		return nil
	}
	if _, err := c.admit(second); err == nil || len(c.members()) != host.MaxMembers {
		t.Fatalf("got %v, and %d members", err, len(c.members()))
	}
	c.mustAdmit(c.request(3, 3)) // a replacement does not add to the count
}

func TestANodeThatGroup0HasNoRoomForIsRefused(t *testing.T) {
	v := &View{Nodes: map[ident.Node]*Node{}}
	for id := ident.Node(1); id <= host.MaxMembers; id++ {
		if err := checkJoinRoom(v, &pki.JoinRequest{}, 0); err != nil {
			t.Fatalf("node %d: %v", id, err)
		}
		v.Nodes[id] = &Node{ID: id}
	}
	if err := checkJoinRoom(v, &pki.JoinRequest{}, 0); !oerr.Is(err, oerr.InvalidArgument) {
		t.Fatalf("one too many: %v", err)
	}
}

func TestAnAbandonedMemberYieldsToANewJoiner(t *testing.T) {
	for name, change := range map[string]func(*pki.JoinRequest){
		"same name and address": func(*pki.JoinRequest) {},
		"same name":             func(r *pki.JoinRequest) { r.Internode = "10.9.9.9:9002" },
		"same address":          func(r *pki.JoinRequest) { r.Name = "other" },
		"the last free place":   func(r *pki.JoinRequest) { r.Name, r.Internode = "other", "10.9.9.9:9002" },
	} {
		t.Run(name, func(t *testing.T) {
			expect := 4
			if name == "the last free place" {
				expect = 3
			}
			c := newJoinCluster(t, format.Newest, expect, 2)
			abandoned := c.request(3, 0)
			c.mustAdmit(abandoned)
			req := c.request(3, 0)
			change(req)
			c.mustAdmit(req)
			if got := c.members(); !reflect.DeepEqual(got, []ident.Node{1, 2, 4}) {
				t.Errorf("members %v", got)
			}
			c.mustRefuse(abandoned, "unknown or used up")
		})
	}
}

func TestAMemberThatRunsOrStoresDataKeepsItsName(t *testing.T) {
	c := newJoinCluster(t, format.Newest, 4, 4)
	req := c.request(3, 0)
	req.Internode = "10.9.9.9:9002"
	c.mustRefuse(req, "node name n3 belongs to node 3")

	c.running[3] = false
	expired := c.request(3, 0)
	if _, err := c.admitter.Admit(t.Context(), joinTime.Add(2*time.Hour), expired); err == nil || len(c.members()) != 4 {
		t.Fatalf("an expired token: got %v, members %v", err, c.members())
	}

	c.ok(Command{Op: OpForm})
	c.mustRefuse(c.request(3, 0), "objstore cluster token --replace n3")
	c.mustAdmit(c.request(5, 0)) // a node that is down does not stop others from joining
	c.mustAdmit(c.request(5, 0)) // a spare stores nothing
	if got := c.members(); !reflect.DeepEqual(got, []ident.Node{1, 2, 3, 4, 6}) {
		t.Errorf("members %v", got)
	}
}

func TestTheSourceOfAMoveStoresData(t *testing.T) {
	v := &View{Formed: true, Drives: map[ident.Drive]*Drive{1: {Node: 1}, 2: {Node: 2}, 3: {Node: 3, Out: true}},
		PGs: []PG{{Drives: []ident.Drive{1}, Moves: []Move{{Sources: []ident.Drive{2}}}}}}
	if !storesData(v, 1) || !storesData(v, 2) || storesData(v, 3) {
		t.Errorf("the target: %t, the source: %t, a rebuilt node: %t", storesData(v, 1), storesData(v, 2), storesData(v, 3))
	}
}
