package applylog

import (
	"slices"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/metadata/host"
)

func disabledKey(n int) *cluster.NewKey {
	key := newKey(n)
	key.Disabled = true
	return key
}

func (l clusterLog) raiseToLevel5() {
	initial := initSealed()
	initial.Format = 5
	l.refused(initial) // A new cluster reaches level 5 by raising its format too.
	l.formLevel3()
	l.ok(raise(4, 1))
	l.refused(raise(5, 2))
	l.ok(raise(5, 1), raise(5, 0), raise(4, 0))
	l.ok(setSetting(cluster.SettingLastBackup, "1700000000000"), addToken(2, 0))

	joiner := addNode(2)
	joiner.Format = 4
	l.refused(joiner)
	joiner.Format = 5
	l.ok(joiner)
}

func (l clusterLog) initAtLevel(level uint32, nodes int) {
	c := initSealed()
	c.Expect = nodes
	l.ok(c, raise(level, 0))
}

// importedIdentities creates disabled keys, as an import does, and then changes them.
func (l clusterLog) importedIdentities() {
	create := func(user string, key *cluster.NewKey) cluster.Command {
		return iam(cluster.OpCreateKey, change{Name: user, Key: key})
	}
	update := func(key *cluster.NewKey, disabled bool) cluster.Command {
		return iam(cluster.OpUpdateKey, change{Name: key.AccessKey, Disabled: &disabled})
	}
	first := disabledKey(1)
	expiring := disabledKey(2)
	expiring.Expires = startMS + dayMS
	rootKey := disabledKey(3)
	l.initAtLevel(5, 1)
	l.ok(iam(cluster.OpCreateUser, change{Name: "ann", UserID: annID(), Key: first}),
		create("ann", expiring), create("root", rootKey))
	l.refused(create("ann", first), create("absent", disabledKey(4)))

	// A disabled key does not count as another way for root to sign in.
	removeFirstRootKey := iam(cluster.OpDeleteKey, change{Name: "access"})
	l.refused(removeFirstRootKey)
	l.ok(update(rootKey, false), removeFirstRootKey)

	l.ok(update(first, true), update(first, false), update(first, true),
		reseal(0, first.AccessKey, first.Sealed, "again"), iam(cluster.OpDeleteKey, change{Name: expiring.AccessKey}))
	l.send(create("ann", disabledKey(5)), cluster.MaxKeysPerUser, false)
	l.ok(iam(cluster.OpDeleteUser, change{Name: "ann"}))
}

func (l clusterLog) drivePaths() {
	report := func(paths ...string) cluster.Command {
		c := cluster.Command{Op: cluster.OpDriveHealth}
		for i, path := range paths {
			c.Drives = append(c.Drives, cluster.Drive{ID: ident.Drive(i + 1), Incarnation: 1, Path: path})
		}
		return c
	}
	wantPath := func(c cluster.Command, want string) {
		l.t.Helper()
		l.ok(c)
		if got := l.view().Drives[1].Path; got != want {
			l.t.Errorf("drive 1 has the path %q, want %q", got, want)
		}
	}
	l.formAs(formation{level: 4, nodes: 1, drives: 4, parity: 1})
	wantPath(report("/a", "/b"), l.view().Drives[1].Path)
	l.ok(raise(5, 1))
	wantPath(report("/a", "/b"), "/a")
	wantPath(report("/b", "/a"), "/b")
	for _, invalid := range []string{"", "/", "relative", "/a/../c", "/a\nb", "/" + long(cluster.MaxPathLen)} {
		wantPath(report(invalid), "/b")
	}
	stale := report("/c")
	stale.Drives[0].Incarnation = 2
	wantPath(stale, "/b")
}

// formation describes a new cluster whose profile has two data shards.
type formation struct {
	level  uint32
	nodes  int
	drives int // of each node
	parity uint8
}

func (l clusterLog) formAs(f formation) {
	l.initAtLevel(f.level, f.nodes)
	for n := range f.nodes {
		l.join(n+1, f.drives)
	}
	l.ok(cluster.Command{Op: cluster.OpForm, Profile: erasure.Profile{K: 2, M: f.parity}})
}

// formsWith returns a script that forms a cluster, and checks the size of its metadata groups.
func formsWith(voters int, f formation) func(clusterLog) {
	return func(l clusterLog) {
		l.formAs(f)
		if got := len(l.view().Groups[1].Replicas); got != voters {
			l.t.Errorf("%+v has %d voters, want %d", f, got, voters)
		}
	}
}

// growToSevenVoters adds two learners to group 0 and to a metadata group, and promotes them.
func (l clusterLog) growToSevenVoters() {
	const nodes = 8
	l.formAs(formation{level: 4, nodes: nodes, drives: 1, parity: 3})
	l.ok(raise(5, nodes))
	for _, group := range []ident.Group{0, 1} {
		replicas := slices.Clone(l.view().Groups[1].Replicas)
		set := func() { l.ok(cluster.Command{Op: cluster.OpSetReplicas, Group: group, Replicas: replicas}) }
		for node := ident.Node(1); len(replicas) < 7; node++ {
			if slices.ContainsFunc(replicas, func(r cluster.Replica) bool { return r.Node == node }) {
				continue
			}
			drive := ident.Drive(node)
			replicas = append(replicas, cluster.Replica{ID: host.ReplicaID(drive, 1), Node: node, Drive: drive, Learner: true})
			set()
			replicas[len(replicas)-1].Learner = false
			set()
		}
	}
}

// setRacks labels the nodes in order, from node 1.
func (l clusterLog) setRacks(racks ...string) {
	l.t.Helper()
	for i, rack := range racks {
		l.ok(setRack(ident.Node(i+1), rack))
	}
}

func setRack(node ident.Node, rack string) cluster.Command {
	return cluster.Command{Op: cluster.OpSetRack, Node: &cluster.Node{ID: node, Rack: rack}}
}

// requiredRacks tries to remove a label under each condition of View.RequiresRack.
func (l clusterLog) requiredRacks() {
	unlabel := setRack(1, "")
	l.initAtLevel(5, 4)
	for node := range 4 {
		l.join(node+1, 1)
	}
	l.setRacks("a", "a", "b", "b")
	l.ok(unlabel, cluster.Command{Op: cluster.OpForm}) // The cluster had not formed.
	l.ok(setRack(2, ""))                               // Node 1 has slots and no label.
	l.setRacks("a", "a")
	l.refused(unlabel)

	// A node without slots does not end the requirement, and a removed node's label does not count.
	l.join(5, 1)
	l.refused(unlabel, setRack(5, ""))
	l.ok(cluster.Command{Op: cluster.OpSetMaintenance, Node: &cluster.Node{ID: 1, Maintenance: true}}, setRack(5, "c"))
	l.setRacks("a", "a", "a", "a")
	l.refused(unlabel)
	l.ok(updateNode(cluster.Node{ID: 5, Removed: true}))
	l.join(6, 1)
	l.ok(unlabel)
}

// inheritedRacks replaces a node below level 5, at it, and in a cluster that has only one rack.
func (l clusterLog) inheritedRacks() {
	replace := func(old ident.Node, next int, wantRack string) {
		l.t.Helper()
		l.ok(addToken(next, old), addNode(next, cluster.Drive{UUID: hexID(next), Path: "/new"}))
		if got := l.view().Nodes[ident.Node(next)].Rack; got != wantRack {
			l.t.Errorf("node %d is in rack %q, want %q", next, got, wantRack)
		}
	}
	l.formAs(formation{level: 4, nodes: 4, drives: 1, parity: 2})
	l.setRacks("a", "a", "b", "b")
	l.ok(setRack(1, ""), setRack(1, "a"))
	replace(4, 5, "")
	l.ok(setRack(5, "b"), raise(5, 5))
	replace(5, 6, "b")
	l.ok(setRack(3, "a"), setRack(6, "a"))
	replace(6, 7, "")
}
