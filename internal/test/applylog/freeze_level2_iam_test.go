package applylog

import (
	"fmt"
	"net/netip"
	"slices"

	"objstore/cluster"
)

type change = cluster.IAMChange

func iam(op cluster.Op, c change) cluster.Command { return cluster.Command{Op: op, IAM: &c} }

func newKey(n int) *cluster.NewKey {
	return &cluster.NewKey{AccessKey: fmt.Sprintf("key%d-%s", n, counter), Sealed: "sealed"}
}

func createUser(name string, n int) cluster.Command {
	return iam(cluster.OpCreateUser, change{Name: name, UserID: tokenHash(n), Key: newKey(n)})
}

func putPolicy(name string, size int) cluster.Command {
	return iam(cluster.OpPutPolicy, change{Name: name, Document: cluster.Bytes(long(size))})
}

func names(prefix string, count int) (list []string) {
	for i := range count {
		list = append(list, fmt.Sprintf("%s%06d", prefix, i))
	}
	return list
}

func (l clusterLog) users() {
	l.ok(initCluster(1), raise(2, 0), createUser("Ann", 1), iam(cluster.OpCreateKey, change{Name: "ann", Key: newKey(2)}))
	l.refused(edited(func() cluster.Command { return createUser("bob", 3) },
		func(c *cluster.Command) { c.IAM = nil },
		func(c *cluster.Command) { c.IAM.Name = "-bob" },
		func(c *cluster.Command) { c.IAM.Name = "Root" },
		func(c *cluster.Command) { c.IAM.Name = "ANN" },
		func(c *cluster.Command) { c.IAM.UserID = tokenHash(1) },
		func(c *cluster.Command) { c.IAM.Key = nil },
	)...)
	network := []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")}
	for _, c := range []change{
		{Name: "root"}, {Name: "bob"}, {Name: "ann", RDMANetworks: &[]netip.Prefix{{}}},
		{Name: "ann", RDMANetworks: new(slices.Repeat(network, cluster.MaxRDMANetworks+1))},
	} {
		l.refused(iam(cluster.OpUpdateUser, c))
	}
	for _, c := range []change{{RDMANetworks: &network}, {Disabled: new(true)}, {Disabled: new(false)}, {RDMANetworks: &[]netip.Prefix{}}} {
		c.Name = "ann"
		l.ok(iam(cluster.OpUpdateUser, c))
	}
	remove := iam(cluster.OpDeleteUser, change{Name: "ANN"})
	l.ok(remove)
	l.refused(remove)
}

func (l clusterLog) rights() {
	named := func(op cluster.Op, name string) cluster.Command { return iam(op, change{Name: name}) }
	grants := []cluster.Grant{{Bucket: "two", Write: true}, {Bucket: "one"}}
	l.ok(initCluster(1), raise(2, 0), createUser("ann", 1), putPolicy("Read", 1), putPolicy("Read", 2),
		iam(cluster.OpCreateGroup, change{Name: "Team", Attach: []string{"read"}, Grant: grants}),
		iam(cluster.OpUpdateUser, change{Name: "ann", Join: []string{"TEAM"}, Grant: grants, Attach: []string{"READ", "admin"}, BuiltIn: []string{"admin"}}))
	l.send(named(cluster.OpCreateGroup, "g"+counter), cluster.MaxGroupsPerUser, true)
	l.refused(putPolicy("read", 1), putPolicy("empty", 0), putPolicy("", 1), named(cluster.OpDeletePolicy, "read"),
		named(cluster.OpDeletePolicy, "absent"), named(cluster.OpCreateGroup, "team"), named(cluster.OpUpdateGroup, "absent"),
		named(cluster.OpDeleteGroup, "absent"), named(cluster.OpDeleteGroup, "team"),
		iam(cluster.OpUpdateGroup, change{Name: "team", Disabled: new(true)}))
	var many []cluster.Grant
	for _, bucket := range names("b", cluster.MaxGrants+1) {
		many = append(many, cluster.Grant{Bucket: bucket})
	}
	policies := names("p", cluster.MaxAttached+1)
	for _, c := range []change{
		{Join: []string{"absent"}}, {Leave: []string{"absent"}}, {Join: names("g", cluster.MaxGroupsPerUser)},
		{Attach: []string{"absent"}}, {Detach: []string{"absent"}}, {Attach: policies}, {Attach: policies[1:], BuiltIn: policies},
		{Grant: []cluster.Grant{{Bucket: "Upper"}}}, {Revoke: []string{"absent"}}, {Grant: many}, {Grant: many[1:]},
	} {
		c.Name = "ann"
		l.refused(iam(cluster.OpUpdateUser, c))
	}
	l.ok(iam(cluster.OpUpdateUser, change{Name: "ann", Leave: []string{"team"}, Detach: []string{"Read"}, Revoke: []string{"one"}}))
	l.refused(named(cluster.OpDeletePolicy, "read"))
	l.ok(iam(cluster.OpUpdateGroup, change{Name: "team", Detach: []string{"read"}}),
		named(cluster.OpDeletePolicy, "read"), named(cluster.OpDeleteGroup, "team"))
}

func (l clusterLog) keys() {
	create := func(user string, key *cluster.NewKey) cluster.Command {
		return iam(cluster.OpCreateKey, change{Name: user, Key: key})
	}
	update := func(key string, disabled *bool) cluster.Command {
		return iam(cluster.OpUpdateKey, change{Name: key, Disabled: disabled})
	}
	expiring := newKey(2)
	expiring.Expires = startMS + 1000
	l.ok(initCluster(1), raise(2, 0), createUser("ann", 1))
	l.refused(create("bob", newKey(2)), create("ann", newKey(1)), create("root", expiring),
		create("ann", &cluster.NewKey{AccessKey: "a b", Sealed: "sealed"}), update("absent", nil), update("access", new(true)))
	l.ok(create("ann", expiring), update(expiring.AccessKey, nil), update(expiring.AccessKey, new(true)), update(expiring.AccessKey, new(false)),
		create("root", newKey(3)), update("access", new(true)), iam(cluster.OpDeleteKey, change{Name: "access"}))
	l.send(create("ann", newKey(4)), cluster.MaxKeysPerUser, false)
}

func access(op cluster.Op, bucket string, c change) cluster.Command {
	command := bucketOp(op, bucket, 1, 0)
	command.IAM = &c
	return command
}

func (l clusterLog) bucketAccess() {
	l.formLevel2(1, 1)
	create := bucketOp(cluster.OpCreateBucket, "one", 1, 0)
	public := access(cluster.OpSetBucketPolicy, "one", change{Document: "public", Public: true})
	block := &cluster.PublicAccessBlock{BlockPublicACLs: true, IgnorePublicACLs: true, BlockPublicPolicy: true, RestrictPublicBuckets: true}
	locked := create
	locked.CreateLocked = true
	l.refused(public)
	l.ok(locked, locked)
	l.refused(create)
	l.ok(bucketOp(cluster.OpBucketState, "one", 1, cluster.BucketActive), public,
		access(cluster.OpSetCORS, "one", change{Document: "rules"}), access(cluster.OpSetPublicAccessBlock, "one", change{Block: block}))
	l.refused(public, access(cluster.OpSetBucketPolicy, "one", change{Document: cluster.Bytes(long(cluster.MaxPolicyBytes + 1))}),
		access(cluster.OpSetCORS, "one", change{Document: cluster.Bytes(long(cluster.MaxCORSBytes + 1))}))
	for _, op := range []cluster.Op{cluster.OpSetBucketPolicy, cluster.OpSetCORS, cluster.OpSetPublicAccessBlock} {
		l.ok(access(op, "one", change{}))
	}
	l.ok(public, bucketOp(cluster.OpBucketState, "one", 1, cluster.BucketDeleting), bucketOp(cluster.OpRemoveBucket, "one", 1, 0))
}

// identityLimits leaves out MaxUsers and MaxKeys, which take a minute to reach. A test in package cluster pins their values.
func (l clusterLog) identityLimits() {
	l.ok(initCluster(1), raise(2, 0))
	l.send(iam(cluster.OpCreateGroup, change{Name: counter}), cluster.MaxUserGroups+1, false)
	l.send(putPolicy(counter, 1), cluster.MaxPolicies+1, false)
	l.send(putPolicy(counter, cluster.MaxPolicyBytes), cluster.MaxDirectoryBytes/cluster.MaxPolicyBytes, false)
}

func (l clusterLog) accessLimit() {
	const buckets = cluster.MaxAccessBytes/cluster.MaxCORSBytes + 1
	l.formLevel2(1, 1)
	l.send(bucketOp(cluster.OpCreateBucket, counter, 1, 0), buckets, true)
	l.send(access(cluster.OpSetCORS, counter, change{Document: cluster.Bytes(long(cluster.MaxCORSBytes))}), buckets, false)
}
