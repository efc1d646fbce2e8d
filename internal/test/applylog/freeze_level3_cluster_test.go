package applylog

import (
	"reflect"
	"strings"

	"objstore/cluster"
)

type webChange = cluster.WebIdentityChange

// formLevel3 forms a cluster of one node at level 3.
func (l clusterLog) formLevel3() {
	l.ok(initCluster(1), raise(3, 0))
	l.join(1, 1)
	l.ok(cluster.Command{Op: cluster.OpForm})
}

// raiseToLevel3 sends the same commands below level 3 and at it.
func (l clusterLog) raiseToLevel3() {
	l.formLevel2(4, 1)
	commands := []cluster.Command{
		iam(cluster.OpCreateKey, change{Name: "ann", Key: &cluster.NewKey{AccessKey: "corp:ann+1@example.com", Sealed: "sealed"}}),
		iam(cluster.OpCreateUser, change{Name: "job", UserID: tokenHash(2), WebIdentityChange: webChange{NoKey: true}}),
		access(cluster.OpSetOwnership, "one", change{Disabled: new(true)}),
		putProvider("issuer"), putRole("role"), setMasterKey("default", "", "check"),
	}
	l.ok(createUser("ann", 1), bucketOp(cluster.OpCreateBucket, "one", 1, 0))
	l.refused(commands...)
	l.refused(raise(3, 3))
	l.ok(raise(3, 4), raise(3, 0), raise(2, 0))
	l.ok(commands...)
	l.ok(addToken(5, 0))
	joiner := addNode(5)
	joiner.Format = 2
	l.refused(joiner)
	joiner.Format = 3
	l.ok(joiner)
}

// fullCommand returns a command in which every field, at any depth, has a value.
func fullCommand() cluster.Command {
	var c cluster.Command
	fill(reflect.ValueOf(&c).Elem())
	c.Op, c.RequestID = cluster.OpInit, hexID(9999)
	return c
}

func fill(v reflect.Value) {
	switch kind := v.Kind(); {
	case !v.CanSet():
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case kind == reflect.Struct:
		for i := range v.NumField() {
			fill(v.Field(i))
		}
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	case kind == reflect.Array:
		fill(v.Index(0))
	case kind == reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fill(key)
		fill(value)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case kind == reflect.String:
		v.SetString("x")
	case kind == reflect.Bool:
		v.SetBool(true)
	default:
		v.Set(reflect.ValueOf(1).Convert(v.Type()))
	}
}

// everyField records which fields the release can decode.
func (l clusterLog) everyField() {
	l.ok(initCluster(1))
	l.refused(fullCommand())
}

func (l clusterLog) bucketFlags() {
	l.formLevel3()
	mark := bucketOp(cluster.OpMarkEncrypted, "one", 1, 0)
	deleteControls := access(cluster.OpSetOwnership, "one", change{Disabled: new(true)})
	l.refused(mark, deleteControls)
	l.ok(bucketOp(cluster.OpCreateBucket, "one", 1, 0), bucketOp(cluster.OpBucketState, "one", 1, cluster.BucketActive), mark, mark,
		deleteControls, access(cluster.OpSetOwnership, "one", change{}), deleteControls,
		access(cluster.OpSetCORS, "one", change{Document: "rules"}), access(cluster.OpSetOwnership, "one", change{Disabled: new(false)}))
	l.refused(bucketOp(cluster.OpMarkEncrypted, "one", 2, 0))
	l.ok(deleteControls, bucketOp(cluster.OpBucketState, "one", 1, cluster.BucketDeleting), bucketOp(cluster.OpRemoveBucket, "one", 1, 0))
}

// annID has no counter, so it stays the same in a repeated command.
func annID() string { return strings.Repeat("ab", 32) }

func createOwner() cluster.Command {
	return iam(cluster.OpCreateUser, change{Name: "ann", UserID: annID(), Key: newKey(1)})
}

func createOwned(name string, id int) cluster.Command {
	c := bucketOp(cluster.OpCreateBucket, name, id, 0)
	c.Owner = annID()
	return c
}

func setLimits(c cluster.OwnerLimitsChange) cluster.Command {
	return iam(cluster.OpUpdateUser, change{Name: "ann", Limits: c})
}

func setCORS(bucket string, size int, byRoot bool) cluster.Command {
	return access(cluster.OpSetCORS, bucket, change{Document: cluster.Bytes(long(size)), ByRoot: byRoot})
}

func (l clusterLog) ownerLimits() {
	l.formLevel3()
	l.ok(createOwner())
	for _, c := range []cluster.OwnerLimitsChange{
		{BucketQuota: new(int64(-1))}, {Buckets: new(int64(cluster.MaxUserBuckets + 1))}, {AccessBytes: new(int64(cluster.MaxUserAccessBytes + 1))},
	} {
		l.refused(setLimits(c))
	}
	limits := cluster.OwnerLimitsChange{Buckets: new(int64(1)), AccessBytes: new(int64(1000)), BucketQuota: new(int64(1 << 20))}
	l.refused(iam(cluster.OpCreateGroup, change{Name: "team", Limits: limits}))
	l.ok(setLimits(limits), createOwned("one", 1), createOwned("one", 1), setCORS("one", 100, false))
	l.refused(createOwned("two", 2), setCORS("one", 1001, false))
	l.ok(setCORS("one", 2000, true), setCORS("one", 1999, false), bucketOp(cluster.OpBucketState, "one", 1, cluster.BucketActive),
		bucketOp(cluster.OpBucketState, "one", 1, cluster.BucketDeleting), bucketOp(cluster.OpRemoveBucket, "one", 1, 0), createOwned("two", 2))

	l.ok(setLimits(cluster.OwnerLimitsChange{Buckets: new(int64), AccessBytes: new(int64)})) // the defaults
	l.send(createOwned(counter, 3), cluster.DefaultOwnerBuckets, false)
	rules := setCORS(counter, cluster.MaxCORSBytes, false)
	rules.BucketID = hexID(3)
	l.send(rules, cluster.DefaultOwnerAccessBytes/cluster.MaxCORSBytes+1, false)
	l.ok(iam(cluster.OpDeleteUser, change{Name: "ann"}), createOwned("three", 4)) // a removed user has no limits
}

// rootBuckets reaches the part of the total that only root may use, as does rootAccess.
func (l clusterLog) rootBuckets() {
	l.formLevel3()
	l.send(bucketOp(cluster.OpCreateBucket, counter, 1, 0), cluster.MaxUserBuckets-1, true)
	l.ok(createOwner(), createOwned("one", 2))
	l.refused(createOwned("two", 3))
	l.ok(bucketOp(cluster.OpCreateBucket, "two", 3, 0))
}

func (l clusterLog) rootAccess() {
	const buckets = cluster.MaxUserAccessBytes/cluster.MaxCORSBytes + 1
	l.formLevel3()
	l.send(bucketOp(cluster.OpCreateBucket, counter, 1, 0), buckets, true)
	l.send(setCORS(counter, cluster.MaxCORSBytes, false), buckets, false)
	l.send(setCORS(counter, cluster.MaxCORSBytes, true), buckets, true)
}

func putProvider(name string) cluster.Command {
	return iam(cluster.OpPutProvider, change{WebIdentityChange: webChange{
		Provider: &cluster.Provider{Name: name, Issuer: "https://issuer.example", Audiences: []string{"objstore"}}}})
}

func putRole(name string) cluster.Command {
	return iam(cluster.OpPutRole, change{WebIdentityChange: webChange{Role: &cluster.Role{Name: name, Provider: "ISSUER", User: "Ann",
		Subjects: []string{"pod-*"}, Claims: []cluster.RoleClaim{{Name: "team", Value: "storage"}}, MaxSession: 3600}}})
}

func (l clusterLog) providers() {
	build := func() cluster.Command { return putProvider("issuer") }
	l.ok(initCluster(1), raise(3, 0), createUser("ann", 1), build(), build())
	l.refused(edited(build,
		func(c *cluster.Command) { c.IAM = nil },
		func(c *cluster.Command) { c.IAM.Provider = nil },
		func(c *cluster.Command) { c.IAM.Provider.Name = "a b" },
		func(c *cluster.Command) { c.IAM.Provider.Name = "ISSUER" },
		func(c *cluster.Command) { c.IAM.Provider.Issuer = "" },
		func(c *cluster.Command) { c.IAM.Provider.Audiences = nil },
		func(c *cluster.Command) { c.IAM.Provider.Keys = cluster.Bytes(long(cluster.MaxProviderBytes)) },
	)...)
	l.ok(edited(build,
		func(c *cluster.Command) { c.IAM.Provider.Keys = "keys" },
		func(c *cluster.Command) {
			c.IAM.Provider.KeysURL, c.IAM.Provider.CA = "https://issuer.example/keys", "PEM"
		},
	)...)
	remove := iam(cluster.OpDeleteProvider, change{Name: "Issuer"})
	l.ok(remove, build(), putRole("b"), putRole("a"))
	l.refused(remove)
	remove.IAM.WithRoles = true
	l.ok(remove)
	l.refused(remove)
	l.send(putProvider(counter), cluster.MaxProviders+1, false)
}

func (l clusterLog) roles() {
	build := func() cluster.Command { return putRole("role") }
	l.ok(initCluster(1), raise(3, 0), createUser("ann", 1), createUser("bob", 2), putProvider("issuer"), build())
	l.refused(edited(build,
		func(c *cluster.Command) { c.IAM.Role = nil },
		func(c *cluster.Command) { c.IAM.Role.Name = "" },
		func(c *cluster.Command) { c.IAM.Role.Name = "ROLE" },
		func(c *cluster.Command) { c.IAM.Role.User = "Root" },
		func(c *cluster.Command) { c.IAM.Role.User = "absent" },
		func(c *cluster.Command) { c.IAM.Role.Provider = "absent" },
		func(c *cluster.Command) { c.IAM.Role.Subjects, c.IAM.Role.Claims = nil, nil },
		func(c *cluster.Command) { c.IAM.Role.Subjects[0] = long(cluster.MaxRoleBytes) },
		func(c *cluster.Command) { c.IAM.Role.User, c.IAM.KeepSessions = "bob", true },
	)...)
	remove := iam(cluster.OpDeleteRole, change{Name: "Role"})
	l.ok(remove)
	l.refused(remove)
	l.send(putRole(counter), cluster.MaxRoles+1, false)
	l.ok(iam(cluster.OpDeleteUser, change{Name: "ann"})) // with its roles
}

// sessions records which changes give a role a new generation, and thereby end its sessions.
func (l clusterLog) sessions() {
	role, provider := func() cluster.Command { return putRole("role") }, func() cluster.Command { return putProvider("issuer") }
	l.ok(initCluster(1), raise(3, 0), createUser("ann", 1), createUser("bob", 2), provider(), role(), role(), provider())
	l.ok(edited(role,
		func(c *cluster.Command) { c.IAM.Role.MaxSession, c.IAM.KeepSessions = 900, true },
		func(c *cluster.Command) { c.IAM.Role.Subjects = nil },
		func(c *cluster.Command) { c.IAM.Role.User = "bob" },
		func(c *cluster.Command) { c.IAM.Role.Claims = nil },
	)...)
	l.ok(edited(provider,
		func(c *cluster.Command) { c.IAM.Provider.Keys, c.IAM.KeepSessions = "new keys", true },
		func(c *cluster.Command) { c.IAM.Provider.Keys = "newer keys" },
	)...)
	for _, disabled := range []bool{true, true, false} {
		l.ok(iam(cluster.OpUpdateUser, change{Name: "ann", Disabled: &disabled}))
	}
}

func setMasterKey(name string, old, check cluster.Bytes, former ...string) cluster.Command {
	return cluster.Command{Op: cluster.OpSetMasterKey,
		MasterKey: &cluster.MasterKeyChange{MasterKey: cluster.MasterKey{Name: name, Check: check, Former: former}, Old: old}}
}

func (l clusterLog) masterKeys() {
	l.ok(initCluster(1), raise(3, 0), setMasterKey("key", "", "first"), setMasterKey("Key", "", "\xff"))
	l.refused(cluster.Command{Op: cluster.OpSetMasterKey}, setMasterKey("key", "first", "first"),
		setMasterKey("key", "first", cluster.Bytes(long(513))), setMasterKey("key", "first", "second", names("v", cluster.MaxFormerVersions+1)...),
		setMasterKey("key.", "", "first"), setMasterKey("absent", "first", "second"), setMasterKey("key", "", "second"), setMasterKey("key", "other", "second"))
	l.ok(setMasterKey("key", "first", "second", "file:0123"), setMasterKey("key", "second", ""))
	l.send(setMasterKey(counter, "", "check"), cluster.MaxMasterKeys, false)
}

func (l clusterLog) keyGrants() {
	keys := names("", cluster.MaxGrants+1)
	update := func(grant, revoke []string) cluster.Command {
		return iam(cluster.OpUpdateUser, change{Name: "ann", GrantKMSKeys: grant, RevokeKMSKeys: revoke})
	}
	l.ok(initCluster(1), raise(3, 0), createUser("ann", 1))
	l.send(setMasterKey(counter, "", "check"), len(keys), true)
	l.refused(update([]string{"absent"}, nil), update(nil, keys[:1]), update(keys, nil))
	l.ok(update(keys[1:], nil), update(keys[:1], keys[2:]), iam(cluster.OpCreateGroup, change{Name: "team", GrantKMSKeys: keys[:2]}),
		setMasterKey(keys[0], "check", ""), update(nil, keys[:1]), iam(cluster.OpUpdateGroup, change{Name: "team", RevokeKMSKeys: keys[1:2]}))
}
