package cluster

import (
	"context"
	"slices"
	"time"

	"objstore/cluster/pki"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// Init returns the first command of a new cluster. The CA key in it is sealed with sealKey, which stands only in the
// nodes' credential files.
func Init(ca *pki.CA, sealKey, gossipKey []byte, expect int, accessKey, secret string) (*Command, error) {
	const op = "cluster.init"
	key, err := ca.KeyDER()
	if err != nil {
		return nil, oerr.Wrap(op, err)
	}
	sealed, err := pki.Seal(sealKey, ca.Cluster, key)
	if err != nil {
		return nil, oerr.Wrap(op, err)
	}
	return &Command{
		Op: OpInit, RequestID: ident.New(), ClusterID: ca.Cluster, Format: FormatVersion, Expect: expect, AccessKey: accessKey, Secret: secret,
		CACert: ca.Cert.Raw, CAKey: sealed, GossipKey: gossipKey,
	}, nil
}

// NewJoinToken makes a one-time token, valid for ttl by the leader's clock, which is taken to be about now. Who uses it takes
// the place of the node replaces, unless that is 0.
func NewJoinToken(ctx context.Context, src Source, now time.Time, ttl time.Duration, replaces ident.Node) (pki.Token, error) {
	return newToken(ctx, src, now.Add(ttl), replaces, false)
}

// NewAbandoningToken is NewJoinToken for a node whose shards the operator gives up, even if objects
// need them.
func NewAbandoningToken(ctx context.Context, src Source, now time.Time, ttl time.Duration, replaces ident.Node) (pki.Token, error) {
	return newToken(ctx, src, now.Add(ttl), replaces, true)
}

// TokenAbandons reports whether the unused token with this hash comes from NewAbandoningToken.
func (v *View) TokenAbandons(hash string) bool { return v.Secrets().tokens[hash].AbandonShards }

func newToken(ctx context.Context, src Source, expires time.Time, replaces ident.Node, abandon bool) (pki.Token, error) {
	const op = "cluster.new_token"
	v := src.View()
	cert := v.Secrets().CACert
	if len(cert) == 0 {
		return pki.Token{}, oerr.Errorf(op, oerr.Unavailable, "this node has not read group 0 yet")
	}
	t := pki.NewToken(cert)
	if _, err := Exec(ctx, src, &Command{Op: OpAddToken, Token: t.Hash(), Expires: expires.UnixMilli(), Replaces: replaces,
		AbandonShards: abandon, KeyGeneration: v.Rotation.Generation}); err != nil {
		return pki.Token{}, oerr.Wrap(op, err)
	}
	return t, nil
}

// OpenCA returns the cluster's CA with its key. The error is Unavailable until the node has read group 0.
func OpenCA(v *View, creds *pki.Credentials) (*pki.CA, error) {
	const op = "cluster.open_ca"
	sec := v.Secrets()
	if len(sec.CAKey) == 0 {
		return nil, oerr.Errorf(op, oerr.Unavailable, "this node has not read group 0 yet")
	}
	var key []byte
	var err error
	for _, sealKey := range creds.Keyring().SealKeys() {
		if key, err = pki.Unseal(sealKey, v.ClusterID, sec.CAKey); err == nil {
			ca, err := pki.ParseCA(v.ClusterID, sec.CACert, key)
			return ca, oerr.Wrap(op, err)
		}
	}
	return nil, oerr.Wrap(op, err)
}

// Admitter answers join requests. It is safe for concurrent use.
type Admitter struct {
	Source      Source
	Credentials *pki.Credentials
	// CanReplace is asked before a node is removed in favor of its replacement.
	CanReplace func(*View, ident.Node) error
	// Running reports whether a process listens at a member's address. If nil, every member counts as running.
	Running func(*Node) bool
}

// Admit adds a node: group 0 consumes its token and assigns node and drive numbers, then its certificate is signed.
// A repeated request gets the same numbers. A request whose start ID is its ResumeID can be repeated at any time until
// the node first registers. Any other request can be repeated only within the dedup window.
func (a Admitter) Admit(ctx context.Context, now time.Time, req *pki.JoinRequest) (*pki.JoinReply, error) {
	reply, err := a.admit(ctx, now, req)
	return reply, oerr.Wrap("cluster.admit", err)
}

func (a Admitter) admit(ctx context.Context, now time.Time, req *pki.JoinRequest) (*pki.JoinReply, error) {
	if err := pki.CheckCSR(req.CSR); err != nil { // before the token is used up
		return nil, err
	}
	v, err := a.Source.Sync(ctx)
	if err != nil {
		return nil, err
	}
	node := resumedNode(v, req)
	if node == 0 && req.ResumeOnly {
		return nil, oerr.Errorf("cluster.join", oerr.PermissionDenied, "%s: there is no admitted join to resume", req)
	}
	if _, ok := v.Secrets().tokens[pki.HashSecret(req.Secret)]; !ok && node == 0 && !joined(v, req) { // writes nothing to the log
		return nil, oerr.Errorf("cluster.join", oerr.PermissionDenied, "%s: the join token is unknown or used up", req)
	}
	ca, err := OpenCA(v, a.Credentials)
	if err != nil {
		return nil, err
	}
	reply, err := replyWithKeys(v, a.Credentials.Keyring())
	if err != nil {
		return nil, err
	}
	if node == 0 {
		if node, err = a.addNode(ctx, v, now, req); err != nil {
			return nil, err
		}
	}
	v = a.Source.View()
	if err := a.recheck(ctx, v, req, node); err != nil {
		return nil, err
	}
	reply.Node, reply.Format = node, v.Format
	if err := a.addDrives(ctx, v, req, reply); err != nil {
		return nil, err
	}
	if reply.Cert, err = pki.IssueNode(ca, node, req.CSR, now); err != nil {
		return nil, err
	}
	fillMembers(reply, a.Source.View())
	return reply, nil
}

// replyWithKeys starts a reply with the generation in use. It cannot be replaced before the joiner
// runs: StepUse voids an unused token, and waits for a node that was added.
func replyWithKeys(v *View, keys pki.Keyring) (*pki.JoinReply, error) {
	r, sec := &v.Rotation, v.Secrets()
	g := keys.Find(r.Generation)
	if g == nil {
		return nil, oerr.Errorf("cluster.join", oerr.Unavailable, "this node does not have key generation %d", r.Generation)
	}
	reply := &pki.JoinReply{ClusterID: v.ClusterID, CACert: sec.CACert, SealKey: g.SealKey, GossipKey: sec.GossipKey}
	if len(reply.GossipKey) == 0 {
		reply.GossipKey = g.GossipKey
	}
	if r.Generation == 0 {
		return reply, nil
	}
	reply.Rotation = &pki.JoinRotation{Generation: r.Generation, CAKey: sec.CAKey, FormerCAs: r.Certificates()}
	if old := keys.Find(r.Previous); old != nil && r.Phase == PhaseUse {
		reply.Rotation.Previous = old.Replaced()
	}
	return reply, nil
}

// resumedNode returns the member that an earlier attempt of req added, or 0.
func resumedNode(v *View, req *pki.JoinRequest) ident.Node {
	id := req.ResumeID()
	for _, n := range v.Nodes {
		if !n.Removed && n.StartID == id {
			return n.ID
		}
	}
	return 0
}

// joined reports whether req was let in before, and perhaps has not heard of it: then group 0 remembers the answer.
func joined(v *View, req *pki.JoinRequest) bool {
	for _, n := range v.Nodes {
		if !n.Removed && n.Name == req.Name && n.Internode == req.Internode && n.StartID == req.StartID {
			return true
		}
	}
	return false
}

// addNode consumes the token and returns the new node's number.
func (a Admitter) addNode(ctx context.Context, v *View, now time.Time, req *pki.JoinRequest) (ident.Node, error) {
	add := &Command{Op: OpAddNode, RequestID: req.StepID(0), Token: pki.HashSecret(req.Secret),
		Node: &Node{Name: req.Name, S3: req.S3, Admin: req.Admin, Internode: req.Internode, Gossip: req.Gossip, StartID: req.StartID}}
	if err := checkJoinLevels(v, req); err != nil {
		return 0, err
	}
	// An entry never names a higher level than the cluster's, because a member that lacks it would stop.
	// A joiner that supports more is checked by recheck, after the entry has committed.
	if req.Levels.Newest == v.Format {
		add.Format = v.Format
	}
	token, unused := v.Secrets().tokens[add.Token]
	switch {
	case token.Replaces != 0:
		if err := a.CanReplace(v, token.Replaces); err != nil {
			return 0, err
		}
		for _, d := range req.Drives {
			add.Drives = append(add.Drives, Drive{UUID: d.UUID, Path: d.Path, Capacity: d.Capacity})
		}
	case unused:
		if v.HasToken(add.Token, now) {
			if err := a.removeAbandoned(ctx, v, req); err != nil {
				return 0, err
			}
		}
		if err := checkJoinRoom(a.Source.View(), req, 0); err != nil {
			return 0, err
		}
	}
	res, err := Exec(ctx, a.Source, add)
	return res.Node, err
}

// recheck repeats the level and size checks for a node that was added, because a concurrent join or a later
// upgrade may have changed the answer. A node that fails them is removed again, unless it has taken over data.
func (a Admitter) recheck(ctx context.Context, v *View, req *pki.JoinRequest, node ident.Node) error {
	refusal := checkJoinLevels(v, req)
	if storesData(v, node) {
		return refusal
	}
	if refusal == nil {
		refusal = checkJoinRoom(v, req, node)
	}
	if refusal == nil {
		return nil
	}
	if err := a.remove(ctx, node); err != nil {
		return err
	}
	return refusal
}

func (a Admitter) remove(ctx context.Context, node ident.Node) error {
	_, err := Exec(ctx, a.Source, &Command{Op: OpUpdateNode, Node: &Node{ID: node, Removed: true}})
	if n := a.Source.View().Nodes[node]; n != nil && n.Removed {
		return nil // perhaps by a concurrent join
	}
	return err
}

// addDrives adds the drives that the map does not have yet, and puts all their numbers into the reply.
func (a Admitter) addDrives(ctx context.Context, v *View, req *pki.JoinRequest, reply *pki.JoinReply) error {
	known := map[ident.ID]*Drive{}
	for _, d := range v.Drives {
		if d.Node == reply.Node {
			known[d.UUID] = d
		}
	}
	var incarnations []ident.Incarnation
	for i, d := range req.Drives {
		if have := known[d.UUID]; have != nil {
			reply.Drives, incarnations = append(reply.Drives, have.ID), append(incarnations, have.Incarnation)
			continue
		}
		res, err := Exec(ctx, a.Source, &Command{
			Op: OpAddDrive, RequestID: req.StepID(i + 1),
			Drive: &Drive{Node: reply.Node, UUID: d.UUID, Path: d.Path, Capacity: d.Capacity},
		})
		if err != nil {
			return err
		}
		reply.Drives, incarnations = append(reply.Drives, res.Drive), append(incarnations, 1)
	}
	if slices.ContainsFunc(incarnations, func(i ident.Incarnation) bool { return i > 1 }) {
		reply.Incarnations = incarnations
	}
	return nil
}

// fillMembers tells the joiner who runs group 0 and where.
func fillMembers(reply *pki.JoinReply, v *View) {
	for _, r := range v.Groups[0].Replicas {
		reply.Members = append(reply.Members, pki.JoinMember{Replica: r.ID, Node: r.Node, Drive: r.Drive, Learner: r.Learner})
	}
	for _, id := range sortedKeys(v.Nodes) {
		if n := v.Nodes[id]; !n.Removed && !v.Excluded(id) && id != reply.Node {
			reply.Nodes = append(reply.Nodes, pki.JoinNode{Node: id, Internode: n.Internode, Gossip: n.Gossip})
		}
	}
}
