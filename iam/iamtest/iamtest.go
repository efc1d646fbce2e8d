// Package iamtest runs a real iam.Authority over a real cluster.State in memory, without Raft.
package iamtest

import (
	"cmp"
	"context"
	"errors"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/iam"
	"objstore/iam/oidc/oidctest"
	"objstore/internal/format"
	"objstore/internal/ident"
)

// Root's first key, unless Options has another.
const (
	RootAccessKey = "iamtest-root"
	RootSecret    = "iamtest-root-secret" //nolint:gosec // for tests
)

// Options are the choices of New. The zero value is a cluster at the newest format level whose node never becomes stale.
type Options struct {
	AccessKey, Secret string           // root's first key
	Format            uint32           // the cluster's format level
	MaxAge            time.Duration    // as in iam.Config
	Now               func() time.Time // as in iam.Config
}

// Cluster is a formed cluster's group 0 and one node's Authority. The Authority needs no Run.
type Cluster struct {
	Authority *iam.Authority
	Source    *Source
	SealKey   []byte

	t       testing.TB
	options Options
}

// New returns a cluster without users and buckets.
func New(t testing.TB, options Options) *Cluster {
	t.Helper()
	if options.AccessKey == "" {
		options.AccessKey, options.Secret = RootAccessKey, RootSecret
	}
	options.Format = cmp.Or(options.Format, format.Newest)
	c := &Cluster{Source: newSource(), SealKey: pki.NewSealKey(), t: t, options: options}
	c.Exec(&cluster.Command{Op: cluster.OpInit, ClusterID: ident.New(), Format: cluster.FormatVersion, Expect: 1,
		AccessKey: options.AccessKey, Secret: options.Secret, CACert: []byte("unused"), CAKey: []byte("unused"), GossipKey: make([]byte, 32)})
	c.Exec(&cluster.Command{Op: cluster.OpRaiseFormat, Format: options.Format})
	node := c.Exec(&cluster.Command{Op: cluster.OpAddNode, Node: &cluster.Node{Name: "n1", StartID: ident.New(),
		S3: "127.0.0.1:1", Admin: "127.0.0.1:2", Internode: "127.0.0.1:3", Gossip: "127.0.0.1:4"}}).Node
	c.Exec(&cluster.Command{Op: cluster.OpAddDrive, Drive: &cluster.Drive{Node: node, UUID: ident.New(), Path: "/data", Capacity: 1 << 40}})
	c.Exec(&cluster.Command{Op: cluster.OpForm, GroupCount: 1})
	c.start()
	return c
}

func (c *Cluster) start() {
	c.Authority = iam.New(iam.Config{Source: c.Source, Keys: c.Keys, MaxAge: c.options.MaxAge, Now: c.options.Now})
	if err := c.Authority.Stale(); err != nil {
		_, _ = c.Authority.Directory(context.Background()) // confirms the copy
	}
}

// AddNode returns another node of the same cluster. Its copy of group 0 advances only with its own Sync and Exec calls.
func (c *Cluster) AddNode() *Cluster {
	node := *c
	node.Source = c.Source.follower()
	node.start()
	return &node
}

// Exec applies a command that must succeed.
func (c *Cluster) Exec(cmd *cluster.Command) cluster.CommandResult {
	c.t.Helper()
	res, err := c.Source.Exec(context.Background(), cmd)
	if err != nil {
		c.t.Fatalf("%s: %v", cmd.Op, err)
	}
	return res
}

// AddBucket adds an active bucket to group 0. owner is a canonical ID. The bucket's span is in metadata group 1, and is not created.
func (c *Cluster) AddBucket(name, owner string) *cluster.Bucket {
	c.t.Helper()
	return c.AddBucketWithID(name, owner, ident.New())
}

// AddBucketWithID is AddBucket for a bucket that already exists in another map, such as that of objecttest.
func (c *Cluster) AddBucketWithID(name, owner string, id ident.ID) *cluster.Bucket {
	c.t.Helper()
	c.Exec(&cluster.Command{Op: cluster.OpCreateBucket, Bucket: name, BucketID: id, Owner: owner})
	return c.Exec(&cluster.Command{Op: cluster.OpBucketState, Bucket: name, BucketID: id, State: uint8(cluster.BucketActive)}).Bucket
}

// RemoveBucket removes a bucket from group 0.
func (c *Cluster) RemoveBucket(name string) {
	c.t.Helper()
	id := c.Source.View().Buckets[name].ID
	c.Exec(&cluster.Command{Op: cluster.OpBucketState, Bucket: name, BucketID: id, State: uint8(cluster.BucketDeleting)})
	c.Exec(&cluster.Command{Op: cluster.OpRemoveBucket, Bucket: name, BucketID: id})
}

// AddUser creates a user, and returns its identity, which has its access key and secret.
func (c *Cluster) AddUser(name string, change iam.Change) *iam.Identity {
	c.t.Helper()
	_, key, err := c.Authority.CreateUser(context.Background(), name, change, iam.KeyRequest{})
	if err != nil {
		c.t.Fatalf("create user %s: %v", name, err)
	}
	return c.Identify(key.AccessKey, "")
}

// AddRole creates a user without a key, a provider and a role, all with one name. The role admits
// the issuer's subjects that begin with "pod".
func (c *Cluster) AddRole(name string, issuer *oidctest.Issuer, change iam.Change) iam.Role {
	c.t.Helper()
	ctx := context.Background()
	_, userErr := c.Authority.CreateUserWithoutKey(ctx, name, change)
	_, providerErr := c.Authority.PutProvider(ctx, name,
		iam.ProviderRequest{Issuer: issuer.URL, Audiences: []string{oidctest.Audience}, Keys: issuer.Keys()})
	role, err := c.Authority.PutRole(ctx, name, iam.RoleRequest{Provider: name, User: name, Subjects: []string{"pod*"}})
	if err := errors.Join(userErr, providerErr, err); err != nil {
		c.t.Fatalf("create role %s: %v", name, err)
	}
	return role
}

// Root returns the identity of root's first key.
func (c *Cluster) Root() *iam.Identity {
	c.t.Helper()
	return c.Identify(c.options.AccessKey, "")
}

// Identify returns the identity of a key that must be valid.
func (c *Cluster) Identify(accessKey, sessionToken string) *iam.Identity {
	c.t.Helper()
	who, err := c.Authority.Identify(context.Background(), accessKey, sessionToken)
	if err != nil {
		c.t.Fatalf("identify %s: %v", accessKey, err)
	}
	return who
}

// Keys returns a keyring with SealKey, for iam.Config.
func (c *Cluster) Keys() pki.Keyring { return pki.Keyring{Current: pki.Generation{SealKey: c.SealKey}} }
