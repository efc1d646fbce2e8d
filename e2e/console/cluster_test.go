package console

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/admin"
	"objstore/cmd/objstore/devcluster"
	"objstore/e2e/internal/browser"
	"objstore/internal/patience"
)

var (
	binary = flag.String("binary", "", "objstore binary to test (default: build one)")

	workDir      string
	clusterCount atomic.Int32
	shared       struct {
		once    sync.Once
		cluster *cluster
		err     error
	}
)

func TestMain(m *testing.M) {
	if flag.Parse(); testing.Short() {
		return // every test starts a cluster and a browser
	}
	if err := runTests(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runTests(m *testing.M) (err error) {
	if workDir, err = os.MkdirTemp("", "objstore-console-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(workDir)) }()
	if *binary == "" {
		*binary = filepath.Join(workDir, "objstore")
		if out, err := exec.Command("go", "build", "-o", *binary, "objstore/cmd/objstore").CombinedOutput(); err != nil {
			return fmt.Errorf("go build: %w\n%s", err, out)
		}
	}
	m.Run()
	if shared.cluster != nil {
		shared.cluster.stop()
	}
	return nil
}

// cluster is a running `objstore dev`.
type cluster struct {
	*devcluster.State
	dir     string
	process *os.Process
	exited  chan struct{}
}

// sharedCluster returns the healthy four-node cluster that tests share. A test uses its own names for buckets and users.
func sharedCluster(t *testing.T) *cluster {
	t.Helper()
	shared.once.Do(func() { shared.cluster, shared.err = launch(4, nil) })
	check(t, shared.err)
	return shared.cluster
}

// startCluster starts a cluster for one test. Each of settings has the form NAME=VALUE.
func startCluster(t *testing.T, nodes int, settings ...string) *cluster {
	t.Helper()
	c, err := launch(nodes, settings)
	check(t, err)
	t.Cleanup(c.stop)
	return c
}

// newCluster reserves a folder, a host and 100 ports.
func newCluster() (c *cluster, host netip.Addr, basePort int) {
	number, pid := int(clusterCount.Add(1)), os.Getpid()
	c = &cluster{dir: filepath.Join(workDir, fmt.Sprint(number)), exited: make(chan struct{})}
	// The loopback address contains the process ID (at most 22 bits), so concurrent runs do not compete for ports.
	return c, netip.AddrFrom4([4]byte{127, 64 | byte(pid>>16), byte(pid >> 8), byte(pid)}), 12000 + 100*number
}

func launch(nodes int, settings []string) (*cluster, error) {
	c, host, basePort := newCluster()
	args := []string{"dev", "--dir", c.dir, "--nodes", fmt.Sprint(nodes), "--host", host.String(), "--base-port", fmt.Sprint(basePort)}
	if err := c.start(args, settings, func() (err error) {
		c.State, err = devcluster.ReadState(c.dir)
		return err
	}); err != nil {
		return nil, err
	}
	return c, nil
}

// start runs objstore, and waits until ready returns nil.
func (c *cluster) start(args, settings []string, ready func() error) error {
	cmd := exec.Command(*binary, args...)
	// A browser does not retry, so the server must outwait an overloaded machine. The default reserve could exceed the free space.
	cmd.Env = append([]string{"OBJ_RETRY_DEADLINE=1m", "OBJ_DRIVE_RESERVE_BYTES=64MiB"}, settings...)
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	if err := cmd.Start(); err != nil {
		return err
	}
	c.process = cmd.Process
	go func() {
		_ = cmd.Wait() // the output says why it exited
		close(c.exited)
	}()
	for deadline := time.After(patience.Limit); ; {
		err := ready()
		if err == nil {
			return nil
		}
		select {
		case <-c.exited:
			return fmt.Errorf("objstore exited:\n%s", &output)
		case <-deadline:
			c.stop()
			return fmt.Errorf("objstore is not ready: %w\n%s", err, &output)
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func (c *cluster) stop() {
	_ = c.process.Signal(syscall.SIGTERM) // it may have exited already
	defer time.AfterFunc(patience.Limit, func() { _ = c.process.Kill() }).Stop()
	<-c.exited
	_ = os.RemoveAll(c.dir) // workDir is removed later anyway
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
	return s3.New(s3.Options{BaseEndpoint: &c.Nodes[len(c.Nodes)-1].S3, Region: c.Region, UsePathStyle: true,
		Credentials: credentials.NewStaticCredentialsProvider(key.AccessKey, key.Secret, "")})
}

// admin returns root's client of the first node.
func (c *cluster) admin(t *testing.T) *admin.Client {
	t.Helper()
	client, err := admin.NewClient([]string{c.Nodes[0].Admin}, c.AccessKey, c.SecretKey, c.Region)
	check(t, err)
	return client
}

// addUser creates a user with built-in or stored policies, and returns its key.
func (c *cluster) addUser(t *testing.T, name string, policies ...string) admin.Key {
	t.Helper()
	var request admin.UserRequest
	request.Attach = policies
	created, err := c.admin(t).CreateUser(t.Context(), name, request)
	check(t, err)
	return created.Key
}

func (c *cluster) addBucket(t *testing.T, name string) {
	t.Helper()
	_, err := c.s3(c.root()).CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &name})
	check(t, err)
}

func (c *cluster) put(t *testing.T, bucket, key string, content []byte) {
	t.Helper()
	_, err := c.s3(c.root()).PutObject(t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: &key, Body: bytes.NewReader(content)})
	check(t, err)
}

func (c *cluster) get(t *testing.T, bucket, key string) (content []byte, contentType string) {
	t.Helper()
	object, err := c.s3(c.root()).GetObject(t.Context(), &s3.GetObjectInput{Bucket: &bucket, Key: &key})
	check(t, err)
	defer object.Body.Close()
	content, err = io.ReadAll(object.Body)
	check(t, err)
	return content, aws.ToString(object.ContentType)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
