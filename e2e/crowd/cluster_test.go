package crowd

import (
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"golang.org/x/sync/errgroup"

	"objstore/admin"
	"objstore/internal/config"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
	"objstore/internal/test/testwait"
)

const (
	kib = 1 << 10
	mib = 1 << 20

	smallBytes = 4 * kib
	largeBytes = 64 * mib

	region     = "us-east-1"
	rootKey    = "crowdroot"
	rootSecret = "crowdsecret"
)

var randomBytes = sync.OnceValue(func() []byte { return testrand.Bytes(largeBytes+mib, "crowd") })

// content returns the body with a number. Bodies are overlapping slices of one random sequence, so
// that thousands of clients need no memory for them, and verify a download by comparing bytes.
func content(number, size int) []byte { return randomBytes()[number*61%mib:][:size] }

// layout is the kind of cluster under test.
type layout struct {
	nodes     int
	profile   string // the erasure profile that so many nodes choose
	encrypted bool   // with server-side encryption, and HTTPS for the clients
}

func (l layout) String() string {
	if l.encrypted {
		return fmt.Sprint(l.nodes, "-nodes-encrypted")
	}
	return fmt.Sprint(l.nodes, "-nodes-plain")
}

// cluster has the public buckets "crowd", for the loads, and "bystander".
type cluster struct {
	layout
	network *testcluster.Network
	gateway *testcluster.Node // gets every S3 request
	admin   *admin.Client

	// These have the addresses from which they connect.
	user, anonymous, bystander, anonymousBystander caller

	storedLarge, storedSmall int
}

// twoCores returns settings that give a node the sizes of a two-core machine on any machine.
//
// An explicit memory limit leaves the node no spare memory, so it has the connections and the
// request budget of a machine with 4 GiB. This limit is too high to enforce what the tests measure.
func twoCores() []string {
	s := config.Default().Derive(config.Machine{Cores: 2, Drives: 1, MemoryBytes: 16 << 30,
		MemlockBytes: config.Unlimited})
	return []string{
		"GOMAXPROCS=2", "OBJ_MEMORY_LIMIT_BYTES=3GiB",
		fmt.Sprint("OBJ_MAX_REQUESTS=", s.MaxRequests),
		fmt.Sprint("OBJ_PUT_BUFFER_BYTES=", s.PutBufferBytes),
		fmt.Sprint("OBJ_GET_BUFFER_BYTES=", s.GetBufferBytes),
		fmt.Sprint("OBJ_GET_CACHE_BYTES=", s.GetCacheBytes),
		fmt.Sprint("OBJ_SHARD_BUFFER_BYTES=", s.ShardBufferBytes),
		fmt.Sprint("OBJ_META_CACHE_BYTES=", s.MetaCacheBytes),
	}
}

// startCluster runs nodes with one drive each until the test ends.
func startCluster(t *testing.T, l layout, settings ...string) *cluster {
	t.Helper()
	c := &cluster{layout: l, network: testcluster.MustReserve(t)}
	env := testcluster.Settings(slices.Concat(twoCores(), []string{testcluster.MasterKey(t),
		"OBJ_ROOT_ACCESS_KEY=" + rootKey, "OBJ_ROOT_SECRET_KEY=" + rootSecret,
		"OBJ_DRIVE_BALLAST_BYTES=4MiB", "OBJ_DRIVE_SEGMENT_BYTES=16MiB"}, settings)...)
	dir, nodes := t.TempDir(), &testcluster.Cluster{}
	for i := 1; i <= l.nodes; i++ {
		name := fmt.Sprint("n", i)
		nodes.Nodes = append(nodes.Nodes, &testcluster.Node{Name: name, Env: env,
			Binary: testcluster.MustBinary(t), Host: c.network.Host(i), Port: testcluster.BasePort,
			Dirs: []string{filepath.Join(dir, name)}})
	}
	c.gateway = nodes.Nodes[l.nodes-1]
	if l.encrypted {
		c.gateway.TLS = testcluster.NewCertificate(t, c.gateway.Host)
	}
	testcluster.Manage(t, nodes)
	must.Succeed(t, nodes.Form(t.Context()))
	t.Logf("the gateway has process ID %d and the admin port %s",
		c.gateway.Process.PID(), c.gateway.Admin())

	var err error
	c.admin, err = admin.NewClient([]string{nodes.Nodes[0].Admin()}, rootKey, rootSecret, region)
	must.Succeed(t, err)
	info, err := c.admin.Info(t.Context())
	must.Succeed(t, err)
	if info.Profile != l.profile {
		t.Fatalf("the profile is %s, expected %s", info.Profile, l.profile)
	}
	c.user, c.anonymous = c.addUser(t, "crowd", 100), c.newCaller(101)
	c.bystander, c.anonymousBystander = c.addUser(t, "bystander", 102), c.newCaller(103)
	c.createBucket(t, c.user, "crowd")
	c.createBucket(t, c.bystander, "bystander")
	return c
}

// newCaller returns an anonymous caller on an address of the cluster's network.
func (c *cluster) newCaller(host int) caller {
	return caller{gateway: c.gateway, address: c.network.Host(host)}
}

// addUser creates a user, and waits until the gateway knows it.
func (c *cluster) addUser(t *testing.T, name string, host int) caller {
	t.Helper()
	var req admin.UserRequest
	req.Attach = []string{"s3-admin"}
	created, err := c.admin.CreateUser(t.Context(), name, req)
	must.Succeed(t, err)
	u := c.newCaller(host)
	u.accessKey, u.secretKey = created.Key.AccessKey, created.Key.Secret
	testwait.Await(t, "the user "+name, func() error {
		_, err := u.call(http.MethodGet, "/", nil)
		return err
	})
	return u
}

func (c *cluster) createBucket(t *testing.T, owner caller, name string) {
	t.Helper()
	put := func(query, body string) {
		t.Helper()
		_, err := owner.call(http.MethodPut, "/"+name+query, []byte(body))
		must.Succeed(t, err)
	}
	put("", "")
	put("?policy", `{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": "*",
		"Action": "s3:GetObject", "Resource": "arn:aws:s3:::`+name+`/*"}]}`)
	if c.encrypted {
		put("?encryption", `<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>
			<SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule>
			</ServerSideEncryptionConfiguration>`)
	}
}

// object is a body and the place where it is stored.
type object struct {
	bucket, key string
	body        []byte
}

func (o object) path() string { return "/" + o.bucket + "/" + o.key }

func smallObject(i int) object {
	return object{"crowd", fmt.Sprint("small/", i), content(i, smallBytes)}
}
func largeObject(i int) object {
	return object{"crowd", fmt.Sprint("large/", i), content(i, largeBytes)}
}

// storeSmall stores the first count small objects, unless an earlier load has.
func (c *cluster) storeSmall(t *testing.T, count int) {
	t.Helper()
	var puts errgroup.Group
	puts.SetLimit(32)
	for ; c.storedSmall < count; c.storedSmall++ {
		o := smallObject(c.storedSmall)
		puts.Go(func() error { return c.user.put(o) })
	}
	must.Succeed(t, puts.Wait())
}

// storeLarge is storeSmall for large objects. Every second one has several parts.
func (c *cluster) storeLarge(t *testing.T, count int) {
	t.Helper()
	for ; c.storedLarge < count; c.storedLarge++ {
		o := largeObject(c.storedLarge)
		if c.storedLarge%2 == 0 {
			must.Succeed(t, c.user.put(o))
		} else {
			must.Succeed(t, c.user.putParts(o, 11*mib+1, nil))
		}
	}
}
