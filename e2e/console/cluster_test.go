package console

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/admin"
	"objstore/e2e/internal/browser"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testsdk"
)

// shared is the cluster of sharedCluster. The first test that needs it starts it.
var shared struct {
	dev  testcluster.Dev
	once sync.Once
	err  error
}

func TestMain(m *testing.M) {
	if err := runTests(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runTests(m *testing.M) error {
	network, err := testcluster.Reserve()
	if err != nil {
		return err
	}
	defer network.Close()
	dir, err := os.MkdirTemp("", "objstore-console-")
	if err != nil {
		return err
	}
	shared.dev = testcluster.Dev{Dir: filepath.Join(dir, "dev"), Host: network.Host(1), Env: settings()}
	m.Run()
	return errors.Join(shared.dev.Stop(), os.RemoveAll(dir))
}

// settings returns a node's environment. A browser does not retry, so the server must outwait an
// overloaded machine.
func settings(more ...string) []string {
	return append(testcluster.Settings("OBJ_RETRY_DEADLINE=1m"), more...)
}

// cluster is a running `objstore dev`.
type cluster struct{ *testcluster.Dev }

// sharedCluster returns the healthy four-node cluster that tests share. A test uses its own names for buckets and users.
func sharedCluster(t *testing.T) *cluster {
	t.Helper()
	binary := testcluster.MustBinary(t)
	shared.once.Do(func() {
		shared.dev.Binary = binary
		shared.err = shared.dev.Start(t.Context())
	})
	must.Succeed(t, shared.err)
	return &cluster{&shared.dev}
}

// startCluster starts a cluster for one test. Each of more has the form NAME=VALUE.
func startCluster(t *testing.T, nodes int, more ...string) *cluster {
	t.Helper()
	return &cluster{testcluster.Start(t, &testcluster.Dev{Env: settings(more...), Args: []string{"--nodes", fmt.Sprint(nodes)}})}
}

// page returns the URL of a page of the first node's console.
func (c *cluster) page(path string) string { return c.Nodes[0].Admin + "/console/" + path }

// signIn starts a browser that is signed in to the first node.
func (c *cluster) signIn(t *testing.T, key admin.Key) *browser.Browser {
	t.Helper()
	b := browser.Start(t)
	b.SignIn(c.Nodes[0].Admin, key.AccessKey, key.Secret)
	return b
}

func (c *cluster) root() admin.Key { return admin.Key{AccessKey: c.AccessKey, Secret: c.SecretKey} }

// s3 returns a client of the last node.
func (c *cluster) s3(key admin.Key) *s3.Client {
	return testsdk.S3(c.Nodes[len(c.Nodes)-1].S3, c.Region, key.AccessKey, key.Secret)
}

// admin returns root's client of the first node.
func (c *cluster) admin(t *testing.T) *admin.Client {
	t.Helper()
	client, err := admin.NewClient([]string{c.Nodes[0].Admin}, c.AccessKey, c.SecretKey, c.Region)
	must.Succeed(t, err)
	return client
}

// addUser creates a user with built-in or stored policies, and returns its key.
func (c *cluster) addUser(t *testing.T, name string, policies ...string) admin.Key {
	t.Helper()
	var request admin.UserRequest
	request.Attach = policies
	created, err := c.admin(t).CreateUser(t.Context(), name, request)
	must.Succeed(t, err)
	return created.Key
}

func (c *cluster) addBucket(t *testing.T, name string) {
	t.Helper()
	_, err := c.s3(c.root()).CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &name})
	must.Succeed(t, err)
}

func (c *cluster) put(t *testing.T, bucket, key string, content []byte) {
	t.Helper()
	_, err := c.s3(c.root()).PutObject(t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: &key, Body: bytes.NewReader(content)})
	must.Succeed(t, err)
}

func (c *cluster) get(t *testing.T, bucket, key string) (content []byte, contentType string) {
	t.Helper()
	object, err := c.s3(c.root()).GetObject(t.Context(), &s3.GetObjectInput{Bucket: &bucket, Key: &key})
	must.Succeed(t, err)
	defer object.Body.Close()
	content, err = io.ReadAll(object.Body)
	must.Succeed(t, err)
	return content, aws.ToString(object.ContentType)
}
