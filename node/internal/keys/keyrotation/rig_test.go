package keyrotation

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

// rig is a cluster of real Services, credentials and group 0 state, without a network or disks.
type rig struct {
	t     *testing.T
	now   time.Time
	nodes map[ident.Node]*member
	// fault, if set, is asked at each point where a node can crash or a message can be lost.
	fault func(n *member, point string) bool

	mu      sync.Mutex
	state   *cluster.State
	log     []*cluster.Command
	secrets map[string]string // of the access keys that exist
}

// member is a node. It implements everything that its Service needs.
type member struct {
	r       *rig
	id      ident.Node
	folders [2][]byte // node.json
	*Service
	creds    *pki.Credentials
	view     *cluster.View // may be behind
	saved    *cluster.View // what a restart begins with
	gossip   [][]byte
	down     bool
	retiring int // what CloseRetired reports
	refused  int // calls of CloseRefused

	decoded     pki.Keyring // see durableKeys
	decodedFrom string
}

var errDown = oerr.Errorf("test", oerr.Unavailable, "the node is down")

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newRig(t *testing.T, nodes int) *rig {
	r := &rig{t: t, now: time.Now(), nodes: map[ident.Node]*member{}, state: cluster.NewState(), secrets: map[string]string{"root": "root-secret"}}
	ca, err := pki.NewCA(ident.New(), r.now)
	must(t, err)
	cert, key, err := ca.NewNodeKey(1, r.now)
	must(t, err)
	creds, err := pki.NewCredentials(ca.Cluster, 1, ca.Cert.Raw, cert, key, pki.NewSealKey(), pki.NewSealKey())
	must(t, err)
	first, err := cluster.Init(ca, creds.SealKey, creds.Gossip, 1, "root", r.secrets["root"])
	must(t, err)
	addr := "10.0.0.1:1"
	for _, cmd := range []*cluster.Command{first, {Op: cluster.OpRaiseFormat, Format: format.Newest},
		{Op: cluster.OpAddNode, Node: &cluster.Node{Name: "n1", S3: addr, Admin: addr, Internode: addr, Gossip: addr}}} {
		must(t, r.apply(cmd).Err())
	}
	r.add(creds)
	for range nodes - 1 {
		must(t, r.join(r.nodes[1], r.token(r.nodes[1])))
	}
	return r
}

func (r *rig) apply(cmd *cluster.Command) cluster.CommandResult {
	r.mu.Lock()
	defer r.mu.Unlock()
	if cmd.RequestID.IsZero() {
		cmd.RequestID = ident.New()
	}
	cmd.Now = r.now.UnixMilli()
	r.log = append(r.log, cmd)
	return r.state.Apply(cmd)
}

func (r *rig) view() *cluster.View {
	r.mu.Lock()
	defer r.mu.Unlock()
	v := r.state.View()
	v.Formed = true
	return v
}

func (r *rig) members() (list []*member) {
	for _, id := range slices.Sorted(maps.Keys(r.nodes)) {
		list = append(list, r.nodes[id])
	}
	return list
}

func (r *rig) add(creds *pki.Credentials) {
	file, err := creds.Encode()
	must(r.t, err)
	n := &member{r: r, id: creds.Node, folders: [2][]byte{file, file}, saved: cluster.NewState().View()}
	r.nodes[n.id] = n
	n.start()
}

func (r *rig) token(via *member) pki.Token {
	_, err := via.Sync(r.t.Context())
	must(r.t, err)
	token, err := cluster.NewJoinToken(r.t.Context(), via, r.now, 24*time.Hour, 0)
	must(r.t, err)
	return token
}

func (r *rig) join(via *member, token pki.Token) error {
	key, csr, err := pki.NewKey()
	must(r.t, err)
	req, number := pki.NewJoinRequest(token, csr), len(r.view().Nodes)+1
	addr := fmt.Sprintf("10.0.0.%d:1", number)
	req.Name = fmt.Sprint("n", number)
	req.S3 = addr
	req.Admin = addr
	req.Internode = addr
	req.Gossip = addr
	req.Drives = []pki.JoinDrive{{UUID: ident.New(), Path: "/d", Capacity: 1 << 40}}
	req.Levels = pki.JoinLevels{Oldest: format.Oldest, Newest: format.Newest}
	reply, err := cluster.Admitter{Source: via, Credentials: via.creds}.Admit(r.t.Context(), r.now, req)
	if err != nil {
		return err
	}
	raw, err := reply.Encode()
	must(r.t, err)
	reply, err = pki.DecodeJoinReply(raw, token, 1)
	must(r.t, err)
	creds, err := pki.NewCredentialsFrom(reply.ClusterID, reply.Node, reply.Keyring(key))
	must(r.t, err)
	r.add(creds)
	return nil
}

func (r *rig) remove(n *member) {
	must(r.t, r.apply(&cluster.Command{Op: cluster.OpUpdateNode, Node: &cluster.Node{ID: n.id, Removed: true}}).Err())
	delete(r.nodes, n.id)
}

// newKey seals a secret as n would now. The result proposes it, possibly much later.
func (r *rig) newKey(n *member, name string) (propose func() error) {
	secret, g := rand.Text(), n.creds.Keyring().Current
	sealed, err := cluster.SealSecret(g.SealKey, n.creds.Cluster, name, secret)
	must(r.t, err)
	id := make([]byte, 32)
	rand.Read(id)
	return func() error {
		err := r.apply(&cluster.Command{Op: cluster.OpCreateUser, KeyGeneration: g.Number,
			IAM: &cluster.IAMChange{Name: name, UserID: fmt.Sprintf("%x", id), Key: &cluster.NewKey{AccessKey: name, Sealed: sealed}}}).Err()
		if err == nil {
			r.secrets[name] = secret
		}
		return err
	}
}

func (r *rig) deleteKey(name string) {
	if r.apply(&cluster.Command{Op: cluster.OpDeleteUser, IAM: &cluster.IAMChange{Name: name}}).Err() == nil {
		delete(r.secrets, name)
	}
}

// step asks n for the next step of a rotation of the generation in use.
func (r *rig) step(n *member) (admin.ClusterKeys, error) {
	return n.RotateClusterKeys(r.t.Context(), admin.RotateRequest{Start: true, From: r.view().Rotation.Generation, Now: true, AllowUnsealed: true})
}

// steps takes steps that must succeed. A rotation has five: trust, use, wait, drop and finish.
func (r *rig) steps(count int) (keys admin.ClusterKeys) {
	r.t.Helper()
	for range count {
		var err error
		keys, err = r.step(r.members()[0])
		must(r.t, err)
	}
	return keys
}

// durable returns the credentials that n would start with.
func (n *member) durable() (newest *pki.Credentials) {
	for _, file := range n.folders {
		c, err := pki.DecodeCredentials(file)
		must(n.r.t, err)
		if newest == nil || c.Keyring().Newer(newest.Keyring()) {
			newest = c
		}
	}
	return newest
}

func (n *member) start() {
	n.creds = n.durable()
	n.view = n.saved
	n.down = false
	n.gossip = n.creds.Keyring().GossipKeys()
	n.Service = New(Deps{Credentials: n.creds, Source: n, Caller: n, Connections: n, Save: n.save, Now: func() time.Time { return n.r.now },
		SetGossipKeys: func(keys [][]byte) error {
			n.gossip = keys
			return nil
		}, Log: slog.New(slog.DiscardHandler)})
}

func (n *member) faults(point string) bool { return n.r.fault != nil && n.r.fault(n, point) }

// crashes reports whether the node is down, which it may be from this point on.
func (n *member) crashes(point string) bool {
	n.down = n.down || n.faults(point)
	return n.down
}

func (n *member) save(context.Context) (err error) {
	for i := range n.folders {
		if n.crashes("before a write") {
			return errDown
		}
		if i == 0 && n.faults("folder absent") {
			continue
		}
		if n.folders[i], err = n.creds.Encode(); err != nil {
			return err
		}
	}
	return nil
}

func (n *member) View() *cluster.View { return n.view }

func (n *member) Sync(context.Context) (*cluster.View, error) {
	if n.down {
		return nil, errDown
	}
	n.view = n.r.view()
	return n.view, nil
}

func (n *member) Exec(_ context.Context, cmd *cluster.Command) (cluster.CommandResult, error) {
	if n.crashes("before " + string(cmd.Op)) {
		return cluster.CommandResult{}, errDown
	}
	data, err := cmd.Encode()
	if err == nil {
		err = n.r.view().CheckEntry(data)
	}
	if err != nil {
		return cluster.CommandResult{}, err
	}
	res := n.r.apply(cmd)
	n.view = n.r.view()
	if n.crashes("after " + string(cmd.Op)) {
		return cluster.CommandResult{}, errDown
	}
	return res, nil
}

// Call touches only the called node, so the calls of one round do not race.
func (n *member) Call(ctx context.Context, id ident.Node, _ wire.Method, req []byte) ([]byte, error) {
	to := n.r.nodes[id]
	if to == nil || to.crashes("before a call") {
		return nil, errDown
	}
	reply, err := to.handle(ctx, wire.Peer{Node: n.id, Role: wire.RoleNode}, req)
	if to.crashes("before the reply") {
		return nil, errDown
	}
	return reply, err
}

func (n *member) Send(ident.Node, wire.Method, []byte) bool { return false }
func (n *member) RetireConnections()                        {}
func (n *member) CloseRetired() int                         { return n.retiring }
func (n *member) CloseRefused(context.Context) error {
	n.refused++
	return nil
}
