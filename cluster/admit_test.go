package cluster

import (
	"context"
	"reflect"
	"testing"
	"time"

	"objstore/cluster/pki"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// founder is a one-node cluster with real keys.
func founder(t *testing.T) (stateSource, *pki.Credentials) {
	t.Helper()
	ca, err := pki.NewCA(testID(1), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	seal := pki.NewSealKey()
	cmd, err := Init(ca, seal, make([]byte, 32), 2, "root-access", "root-secret-value")
	if err != nil {
		t.Fatal(err)
	}
	d := newDriver(t)
	d.ok(*cmd)
	d.join(1, 1<<40)
	key, csr, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	cert, err := pki.IssueNode(ca, 1, csr, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	creds, err := pki.NewCredentials(ca.Cluster, 1, ca.Cert.Raw, cert, key, seal, nil)
	if err != nil {
		t.Fatal(err)
	}
	return stateSource{d, newFakeRaft(1, d.s)}, creds
}

func TestANodeIsAdmittedOnceForEachToken(t *testing.T) {
	src, creds := founder(t)
	ctx := t.Context()
	tok, err := NewJoinToken(ctx, src, time.UnixMilli(1000), time.Hour, 0)
	if err != nil {
		t.Fatal(err)
	}
	key, csr, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	n := testNode(2)
	req := pki.NewJoinRequest(tok, csr)
	req.Name, req.S3, req.Admin, req.Internode, req.Gossip, req.StartID = n.Name, n.S3, n.Admin, n.Internode, n.Gossip, n.StartID
	req.Drives = []pki.JoinDrive{{UUID: testID(31), Path: "/d1", Capacity: 1 << 40}, {UUID: testID(32), Path: "/d2", Capacity: 1 << 41}}
	req.Levels = pki.JoinLevels{Oldest: format.Oldest, Newest: format.Newest}
	wire, err := req.Encode()
	if err != nil {
		t.Fatal(err)
	}
	got, err := pki.DecodeJoinRequest(wire)
	if err != nil {
		t.Fatal(err)
	}
	bad := *got
	bad.CSR = []byte("no request")
	if _, err := (Admitter{Source: src, Credentials: creds}).Admit(ctx, time.Now(), &bad); !oerr.Is(err, oerr.InvalidArgument) {
		t.Fatalf("a bad certificate request was answered %v", err)
	}
	reply, err := (Admitter{Source: src, Credentials: creds}).Admit(ctx, time.Now(), got)
	if err != nil {
		t.Fatal(err)
	}
	again, err := (Admitter{Source: src, Credentials: creds}).Admit(ctx, time.Now(), got)
	if err != nil || again.Node != reply.Node || !reflect.DeepEqual(again.Drives, reply.Drives) {
		t.Fatalf("asked again: %v, %v; first %v", again, err, reply)
	}
	out, err := reply.Encode()
	if err != nil {
		t.Fatal(err)
	}
	reply, err = pki.DecodeJoinReply(out, tok, 2)
	if err != nil {
		t.Fatal(err)
	}
	if reply.Node != 2 || !reflect.DeepEqual(reply.Drives, []ident.Drive{2, 3}) || len(reply.Members) != 1 || len(reply.Nodes) != 1 {
		t.Fatalf("%+v", reply)
	}
	if _, err := pki.NewCredentials(reply.ClusterID, reply.Node, reply.CACert, reply.Cert, key, reply.SealKey, reply.GossipKey); err != nil {
		t.Fatal(err)
	}
	if d := src.View().Drives[3]; d.Node != 2 || d.UUID != testID(32) || d.Capacity != 1<<41 {
		t.Fatalf("drive 3 is %+v", d)
	}
	second := pki.NewJoinRequest(tok, csr)
	second.Name, second.S3, second.Admin, second.Internode, second.Gossip = "n3", "h:1", "h:2", "h:3", "h:4"
	second.Drives = []pki.JoinDrive{{UUID: testID(41), Path: "/d"}}
	src.f.bad = nil
	before := src.View()
	if before.HasToken(tok.Hash(), time.UnixMilli(1000)) {
		t.Error("the token is still there to be used")
	}
	if _, err := (Admitter{Source: src, Credentials: creds}).Admit(context.Background(), time.Now(), second); !oerr.Is(err, oerr.PermissionDenied) {
		t.Fatalf("a used token was answered %v, expected permission_denied", err)
	}
	if after := src.View(); after.Index != before.Index {
		t.Errorf("a join with a used token wrote %d entries to the log", after.Index-before.Index)
	}
}

func TestATokenIsInTheViewUntilItIsUsedOrExpires(t *testing.T) {
	d := clusterOf(t, 1, 1)
	d.ok(Command{Op: OpAddToken, Token: testToken(2), Expires: 5000})
	v := d.s.View()
	if !v.HasToken(testToken(2), time.UnixMilli(4999)) || v.HasToken(testToken(2), time.UnixMilli(5000)) || v.HasToken(testToken(3), time.UnixMilli(0)) {
		t.Error("the view knows the wrong tokens")
	}
	d.ok(Command{Op: OpAddNode, Node: testNode(2), Token: testToken(2)})
	if d.s.View().HasToken(testToken(2), time.UnixMilli(0)) {
		t.Error("a used token is still in the view")
	}
	if !v.HasToken(testToken(2), time.UnixMilli(0)) {
		t.Error("a view that was published changed")
	}
}

// TestANodeTakesThePlaceOfALostOne has a node with two drives replaced: under the old one's name and address, by as many folders.
func TestANodeTakesThePlaceOfALostOne(t *testing.T) {
	d := formed(t, 4, 2)
	before := d.s.View()
	token := func(n ident.Node) string {
		t.Helper()
		hash := testToken(100 + d.n)
		d.ok(Command{Op: OpAddToken, Token: hash, Expires: 1 << 50, Replaces: n})
		return hash
	}
	folders := []Drive{{UUID: testID(1), Path: "/new0", Capacity: 5}, {UUID: testID(2), Path: "/new1"}}
	old := func(i int) ident.ID { return before.Drives[ident.Drive(i)].UUID }
	for name, drives := range map[string][]Drive{
		"fewer folders":      folders[:1],
		"more folders":       append(folders[:2:2], Drive{UUID: testID(3), Path: "/new2"}),
		"one uuid twice":     {folders[0], {UUID: testID(1), Path: "/new1"}},
		"one path twice":     {folders[0], {UUID: testID(2), Path: "/new0"}},
		"no path":            {folders[0], {UUID: testID(2)}},
		"a uuid that is old": {folders[0], {UUID: old(1), Path: "/new1"}},
	} {
		if r := d.apply(Command{Op: OpAddNode, Node: testNode(3), Token: token(3), Drives: drives}); r.Code != 1+uint8(oerr.InvalidArgument) {
			t.Errorf("%s: %+v", name, r)
		}
	}
	if r := d.apply(Command{Op: OpAddNode, Node: testNode(2), Token: token(3), Drives: folders}); r.Code != 1+uint8(oerr.Exists) {
		t.Errorf("under the name of a node that stays: %+v", r)
	}
	if v := d.s.View(); !reflect.DeepEqual(v.Nodes, before.Nodes) || !reflect.DeepEqual(v.Drives, before.Drives) {
		t.Fatal("a refused command changed something")
	}
	late := token(3)
	r := d.ok(Command{Op: OpAddNode, Node: testNode(3), Token: token(3), Drives: folders})
	if r.Node != 5 || !reflect.DeepEqual(r.Places, []Place{{5, 2}, {6, 2}}) {
		t.Fatalf("answered %+v", r)
	}
	v := d.s.View()
	if !v.Nodes[3].Removed || v.Nodes[5].Name != "n3" || v.Epoch <= before.Epoch {
		t.Errorf("nodes %+v and %+v, epoch %d", v.Nodes[3], v.Nodes[5], v.Epoch)
	}
	if x := v.Drives[5]; x.Node != 5 || x.UUID != testID(1) || x.Incarnation != 2 || x.Path != "/new0" || x.Capacity != 5 {
		t.Errorf("drive 5 is %+v", x)
	}
	for i, p := range v.PGs {
		if !reflect.DeepEqual(p.Drives, before.PGs[i].Drives) || p.Epoch <= before.Epoch {
			t.Errorf("placement group %d: %+v, was %+v", i, p, before.PGs[i])
		}
	}
	if r := d.apply(Command{Op: OpAddNode, Node: testNode(9), Token: late, Drives: folders}); r.Code != 1+uint8(oerr.InvalidArgument) {
		t.Errorf("a second successor: %+v", r)
	}
	for name, n := range map[string]ident.Node{"no member": 9, "a node that was replaced": 3} {
		if r := d.apply(Command{Op: OpAddToken, Token: testToken(99), Expires: 1 << 50, Replaces: n}); r.Code != 1+uint8(oerr.InvalidArgument) {
			t.Errorf("a token for the place of %s: %+v", name, r)
		}
	}
	// What Raft still has of the lost node may be recorded; nothing new may be on it.
	lost, now := Replica{ID: before.Groups[0].Replicas[0].ID, Node: 1, Drive: 1}, Replica{ID: 5<<32 | 1, Node: 3, Drive: 5}
	d.ok(Command{Op: OpSetReplicas, Group: 1, Replicas: []Replica{lost, now}})
	now.ID++
	if r := d.apply(Command{Op: OpSetReplicas, Group: 1, Replicas: []Replica{lost, now}}); r.Code == 0 {
		t.Error("a replica of the new incarnation is recorded on the lost node")
	}
}
