package applylog

import (
	"fmt"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/metadata/host"
)

// clusterLog records commands of group 0.
type clusterLog struct{ *recorder }

func clusterScripts() []script[clusterLog] {
	return []script[clusterLog]{
		{"init", clusterLog.initialization}, {"nodes", clusterLog.nodes}, {"replacement", clusterLog.replacement},
		{"drives", clusterLog.drives}, {"replicas", clusterLog.replicas}, {"buckets", clusterLog.buckets},
		{"settings", clusterLog.settings}, {"node-limits", clusterLog.nodeLimits}, {"bucket-limits", clusterLog.bucketLimits},
		{"2-nodes", func(l clusterLog) { l.form(2, 2) }}, {"7-nodes", func(l clusterLog) { l.form(7, 3) }},
		{"16-nodes", func(l clusterLog) { l.form(16, 2) }},
		{"unknown-field", func(l clusterLog) { l.record([]byte(`{"future":1}`), 1, false) }},
		{"unknown-op", func(l clusterLog) {
			l.ok(initCluster(1))
			l.refused(cluster.Command{Op: "unknown"})
		}},
	}
}

// hexID returns an identifier whose hexadecimal form contains counter.
func hexID(n int) ident.ID { return ident.ID{1, byte(n >> 8), byte(n), 0x98, 0x76, 0x54} }

func (l clusterLog) send(c cluster.Command, count int, wantOK bool) {
	l.t.Helper()
	if c.RequestID.IsZero() {
		c.RequestID = hexID(len(l.entries))
	}
	c.Now = l.nowMS
	data, err := c.Encode()
	check(l.t, err)
	l.record(data, count, wantOK)
}

func (l clusterLog) ok(commands ...cluster.Command) {
	l.t.Helper()
	for _, c := range commands {
		l.send(c, 1, true)
	}
}

func (l clusterLog) refused(commands ...cluster.Command) {
	l.t.Helper()
	for _, c := range commands {
		l.send(c, 1, false)
	}
}

func initCluster(nodes int) cluster.Command {
	return cluster.Command{Op: cluster.OpInit, ClusterID: hexID(1), Format: 1, Expect: nodes, AccessKey: "access", Secret: "not-a-secret",
		CACert: []byte("certificate"), CAKey: []byte("key"), GossipKey: make([]byte, 32)}
}

func tokenHash(n int) string { return fmt.Sprintf("%057da%s", n, counter) }

func addToken(n int, replaces ident.Node) cluster.Command {
	return cluster.Command{Op: cluster.OpAddToken, Token: tokenHash(n), Expires: startMS + 1000, Replaces: replaces}
}

func addNode(n int, drives ...cluster.Drive) cluster.Command {
	name := fmt.Sprintf("n%d-%s", n, counter)
	return cluster.Command{Op: cluster.OpAddNode, Token: tokenHash(n), Drives: drives,
		Node: &cluster.Node{Name: name, S3: name + ":9000", Admin: name + ":9001", Internode: name + ":9002", Gossip: name + ":7946"}}
}

func updateNode(n cluster.Node) cluster.Command {
	return cluster.Command{Op: cluster.OpUpdateNode, Node: &n}
}

func addDrive(node, n int) cluster.Command {
	return cluster.Command{Op: cluster.OpAddDrive, Drive: &cluster.Drive{Node: ident.Node(node), UUID: hexID(100*node + n),
		Path: fmt.Sprintf("/d%d-%s", n, counter), Capacity: uint64(1+node%3+n) << 40}}
}

func driveState(d cluster.Drive) cluster.Command {
	return cluster.Command{Op: cluster.OpDriveState, Drive: &d}
}

func bucketOp(op cluster.Op, name string, id int, state cluster.BucketState) cluster.Command {
	return cluster.Command{Op: op, Bucket: name, BucketID: hexID(id), Owner: "root", State: uint8(state)}
}

func (l clusterLog) join(node, drives int) {
	l.ok(addToken(node, 0), addNode(node))
	for n := range drives {
		l.ok(addDrive(node, n))
	}
}

func (l clusterLog) form(nodes, drives int) {
	l.ok(initCluster(nodes))
	for n := range nodes {
		l.join(n+1, drives)
	}
	l.ok(cluster.Command{Op: cluster.OpForm})
}

func (l clusterLog) initialization() {
	for _, raw := range []string{`{"op":"init"}`, `{} {}`, long(cluster.MaxCommandSize + 1)} {
		l.record([]byte(raw), 1, false)
	}
	l.refused(addNode(1))
	l.refused(edited(func() cluster.Command { return initCluster(1) },
		func(c *cluster.Command) { c.ClusterID = ident.ID{} },
		func(c *cluster.Command) { c.Format = 0 },
		func(c *cluster.Command) { c.Expect = 0 },
		func(c *cluster.Command) { c.AccessKey = "a b" },
		func(c *cluster.Command) { c.Secret = "" },
		func(c *cluster.Command) { c.CAKey = nil },
		func(c *cluster.Command) { c.GossipKey = nil },
	)...)
	retried := initCluster(1)
	retried.RequestID = hexID(9999)
	l.ok(retried, retried)
	form := cluster.Command{Op: cluster.OpForm}
	l.refused(initCluster(1), form, bucketOp(cluster.OpCreateBucket, "early", 1, 0))
	l.join(1, 4)
	l.refused(edited(func() cluster.Command { return form },
		func(c *cluster.Command) { c.Profile = erasure.Profile{M: 1} },
		func(c *cluster.Command) { c.Profile = erasure.Profile{K: 8, M: 4} },
		func(c *cluster.Command) { c.PGCount = -1 },
	)...)
	l.ok(form)
	l.refused(form, addNode(2))
}

func (l clusterLog) nodes() {
	l.form(4, 1)
	l.ok(addToken(5, 0), addToken(6, 0))
	l.refused(addToken(5, 0), addToken(7, 99), cluster.Command{Op: cluster.OpAddToken, Token: "short"}, addNode(1), addNode(7))
	l.refused(edited(func() cluster.Command { return addNode(5) },
		func(c *cluster.Command) { c.Node = nil },
		func(c *cluster.Command) { c.Node.ID = 5 },
		func(c *cluster.Command) { c.Node.Name = "a b" },
		func(c *cluster.Command) { c.Node.S3 = "" },
		func(c *cluster.Command) { c.Node.Admin = "a b:1" },
		func(c *cluster.Command) { c.Node.Internode = ":1" },
		func(c *cluster.Command) { c.Node.Gossip = "host:0" },
		func(c *cluster.Command) { c.Node.Internode = addNode(1).Node.Internode },
	)...)
	l.ok(addNode(5), addDrive(5, 0), updateNode(cluster.Node{ID: 5, S3: "moved:1", StartID: hexID(1)}), updateNode(cluster.Node{ID: 5, Removed: true}))
	l.refused(cluster.Command{Op: cluster.OpUpdateNode}, updateNode(cluster.Node{ID: 5}), updateNode(cluster.Node{ID: 1, Name: "other"}),
		updateNode(cluster.Node{ID: 1, S3: "no-port"}), updateNode(cluster.Node{ID: 1, Removed: true}))
	l.nowMS += 1000
	l.refused(addNode(6), addToken(7, 0))
	l.ok(cluster.Command{Op: cluster.OpAddToken, Token: tokenHash(7), Expires: l.nowMS + 1}) // removes the expired token
}

func (l clusterLog) replacement() {
	l.form(3, 2)
	l.ok(addToken(4, 1), addToken(5, 1))
	a, b := cluster.Drive{UUID: hexID(1), Path: "/a"}, cluster.Drive{UUID: hexID(2), Path: "/b", Capacity: 1 << 41}
	l.refused(addNode(4, a), addNode(4, a, a), addNode(4, a, cluster.Drive{UUID: b.UUID}), addNode(4, a, cluster.Drive{Path: b.Path}))
	l.ok(addNode(4, a, b))
	l.refused(addNode(5, a, b))
}

func (l clusterLog) drives() {
	l.form(4, 1)
	l.refused(edited(func() cluster.Command { return addDrive(1, 1) },
		func(c *cluster.Command) { c.Drive = nil },
		func(c *cluster.Command) { c.Drive.Node = 99 },
		func(c *cluster.Command) { c.Drive.Path = "/a\nb" },
		func(c *cluster.Command) { c.Drive.ID = 5 },
		func(c *cluster.Command) { c.Drive.UUID = addDrive(2, 0).Drive.UUID },
		func(c *cluster.Command) { c.Drive.Path = addDrive(1, 0).Drive.Path },
	)...)
	remove := driveState(cluster.Drive{ID: 5, Incarnation: 1, State: cluster.DriveRemoved})
	l.ok(addDrive(1, 1), addDrive(1, 1), remove, remove)
	l.refused(cluster.Command{Op: cluster.OpDriveState}, addDrive(1, 1))
	for _, d := range []cluster.Drive{
		{ID: 99}, {ID: 1, State: 99}, {ID: 5, Incarnation: 1}, {ID: 1, Incarnation: 3},
		{ID: 1, Incarnation: 1, UUID: hexID(1)}, {ID: 1, Incarnation: 1, State: cluster.DriveRemoved},
		{ID: 1, Incarnation: 2, State: cluster.DriveFenced}, {ID: 1, Incarnation: 2}, {ID: 1, Incarnation: 2, UUID: hexID(1), Path: "relative"},
	} {
		l.refused(driveState(d))
	}
	l.ok(driveState(cluster.Drive{ID: 1, Incarnation: 1, State: cluster.DriveFenced}), driveState(cluster.Drive{ID: 1, Incarnation: 1}),
		driveState(cluster.Drive{ID: 1, Incarnation: 2, UUID: hexID(1), Path: "/new"}))
}

func (l clusterLog) replicas() {
	l.form(4, 1)
	set := func(group ident.Group, replicas ...cluster.Replica) cluster.Command {
		return cluster.Command{Op: cluster.OpSetReplicas, Group: group, Replicas: replicas}
	}
	voter := cluster.Replica{ID: host.ReplicaID(1, 1), Node: 1, Drive: 1}
	learner := cluster.Replica{ID: host.ReplicaID(2, 1), Node: 2, Drive: 2, Learner: true}
	l.ok(set(0, voter, learner), set(1, voter))
	l.refused(set(99, voter), set(1), set(1, voter, voter), set(1, learner), set(1, cluster.Replica{Drive: 99}),
		set(1, cluster.Replica{ID: voter.ID, Node: 2, Drive: 1}), set(1, cluster.Replica{ID: learner.ID, Node: 1, Drive: 1}))
}

func (l clusterLog) buckets() {
	l.form(4, 1)
	for _, name := range []string{long(100), "Upper", "-ab", "a..b", "a.-b", "a-.b", "1.2.3.4", "256.2.3.4", "xn--a", "sthree-a",
		"amzn-s3-demo-a", "a-s3alias", "a--ol-s3", "a.mrap", "a--x-s3", "a--table-s3"} {
		l.refused(bucketOp(cluster.OpCreateBucket, name, 1, 0))
	}
	create, remove := bucketOp(cluster.OpCreateBucket, "one", 1, 0), bucketOp(cluster.OpRemoveBucket, "one", 1, 0)
	activate := bucketOp(cluster.OpBucketState, "one", 1, cluster.BucketActive)
	deleting := bucketOp(cluster.OpBucketState, "one", 1, cluster.BucketDeleting)
	l.refused(cluster.Command{Op: cluster.OpCreateBucket, Bucket: "no-owner"}, activate, remove)
	l.ok(create, create, bucketOp(cluster.OpCreateBucket, "a.b.c.d", 2, 0))
	l.refused(deleting, bucketOp(cluster.OpBucketState, "one", 1, 99))
	l.ok(activate, activate)
	l.refused(create, remove)
	attempt := l.index
	l.ok(deleting)
	l.refused(activate)
	activate.Attempt = attempt
	l.ok(activate, deleting, deleting, remove, remove)
	l.refused(create)
}

func (l clusterLog) settings() {
	set := func(name, value string) cluster.Command {
		return cluster.Command{Op: cluster.OpSetSetting, Settings: map[string]string{name: value}}
	}
	l.ok(initCluster(1), set("a", "1"), set("a", "2"), set("a", ""))
	l.refused(cluster.Command{Op: cluster.OpSetSetting}, set("A", "1"), set("a", long(cluster.MaxSettingValue+1)))
	l.send(set(counter, "1"), cluster.MaxSettings+1, false)
}

func (l clusterLog) nodeLimits() {
	l.ok(initCluster(1))
	for n := range cluster.MaxNodes / cluster.MaxTokens {
		l.send(addToken(n, 0), cluster.MaxTokens+1, false)
		l.send(addNode(n), cluster.MaxTokens, true)
	}
	l.refused(addNode(99))
	l.send(addDrive(1, 0), cluster.MaxDrivesPerNode+1, false)
}

func (l clusterLog) bucketLimits() {
	l.form(1, 1)
	const removed = cluster.RetiredBuckets + 1
	l.send(bucketOp(cluster.OpCreateBucket, counter, 1, 0), removed, true)
	l.send(bucketOp(cluster.OpBucketState, counter, 1, cluster.BucketActive), removed, true)
	l.send(bucketOp(cluster.OpBucketState, counter, 1, cluster.BucketDeleting), removed, true)
	l.send(bucketOp(cluster.OpRemoveBucket, counter, 1, 0), removed, true)
	l.refused(cluster.Command{Op: cluster.OpForm, FirstIndex: 1}) // a retry from before the dedup window
	l.send(bucketOp(cluster.OpCreateBucket, counter, 2, 0), cluster.MaxBuckets+1, false)
}
