package sealing

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/admin"
	"objstore/cluster/pki"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testsdk"
)

const (
	keySetting = "OBJ_NODE_KEY_FILE="
	bucket     = "data"
	shared     = "--allow-shared-device"
)

// nodeKey is a key file off the drives.
type nodeKey struct {
	path  string
	bytes []byte
}

func newNodeKey(t *testing.T) nodeKey {
	k := nodeKey{filepath.Join(t.TempDir(), "node.key"), make([]byte, 32)}
	rand.Read(k.bytes)
	must.Succeed(t, os.WriteFile(k.path, fmt.Appendf(nil, "%x\n", k.bytes), 0o600))
	return k
}

// rig is three nodes with one drive each. Its commands run without the nodes' environment, as in an operator's shell.
type rig struct {
	testcluster.Cluster
	t      *testing.T
	drives string // holds all data folders, and nothing else
	key    nodeKey
	object []byte

	spareHost string // an address that no node has
}

func newRig(t *testing.T, binary string) *rig {
	r := &rig{t: t, drives: t.TempDir(), key: newNodeKey(t), object: bytes.Repeat([]byte("content "), 8<<10)}
	network, logs := testcluster.MustReserve(t), t.TempDir()
	for i := 1; i <= 3; i++ {
		name := fmt.Sprint("n", i)
		r.Nodes = append(r.Nodes, &testcluster.Node{Name: name, Binary: binary, Host: network.Host(i), Port: testcluster.BasePort,
			Dirs: []string{filepath.Join(r.drives, name)}, Log: filepath.Join(logs, name),
			Env: testcluster.Settings("GOMAXPROCS=1", "OBJ_META_GROUPS=1", "OBJ_META_HASH_INTERVAL=1s", "OBJ_RETRY_DEADLINE=1m", "OBJ_S3_RDMA=off",
				"OBJ_DRIVE_SEGMENT_BYTES=4MiB", "OBJ_DRIVE_BALLAST_BYTES=4KiB")})
	}
	r.spareHost = network.Host(4)
	testcluster.Manage(t, r)
	return r
}

// useKey sets the nodes' key file for their next start. An empty path removes the setting.
func useKey(path string, nodes ...*testcluster.Node) {
	for _, n := range nodes {
		n.Env = slices.DeleteFunc(n.Env, func(kv string) bool { return strings.HasPrefix(kv, keySetting) })
		if path != "" {
			n.Env = append(n.Env, keySetting+path)
		}
	}
}

func (r *rig) stop(nodes ...*testcluster.Node) {
	r.t.Helper()
	must.Succeed(r.t, testcluster.StopNodes(syscall.SIGTERM, nodes...))
}

func (r *rig) start(nodes ...*testcluster.Node) {
	r.t.Helper()
	for _, n := range nodes {
		must.Succeed(r.t, n.Start("--existing", shared))
	}
	must.Succeed(r.t, r.AwaitReady(r.t.Context()))
}

func (r *rig) await(what string, try func() error) {
	r.t.Helper()
	must.Succeed(r.t, r.Await(r.t.Context(), what, try))
}

// wantExit waits for a started node to fail with a message.
func (r *rig) wantExit(n *testcluster.Node, message string) {
	r.t.Helper()
	must.Succeed(r.t, n.Process.Wait())
	n.Kill()
	if n.Process.Cmd.ProcessState.Success() || !strings.Contains(n.Process.Output(), message) {
		r.t.Fatalf("%s must fail with %q: %v", n.Name, message, n.Process.Err())
	}
}

// run runs a command of this version, and returns all its output.
func (r *rig) run(env []string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), patience.Limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, testcluster.MustBinary(r.t), args...)
	cmd.Env = append(testcluster.Environ(), env...)
	return testcluster.CombinedOutput(cmd)
}

// admin runs an admin command with the root key in the first node's folder.
func (r *rig) admin(args ...string) []byte {
	r.t.Helper()
	cli := testcluster.Node{Binary: testcluster.MustBinary(r.t)}
	out, err := cli.Run(r.t.Context(), slices.Concat([]string{"admin"}, args, []string{"--dir", r.Nodes[0].Dirs[0]})...)
	must.Succeed(r.t, err)
	return out
}

func (r *rig) adminJSON(result any, args ...string) {
	r.t.Helper()
	must.Succeed(r.t, json.Unmarshal(r.admin(append(args, "--json")...), result))
}

// info decodes the first node's admin info into result.
func (r *rig) info(result *admin.Info) error {
	return r.Nodes[0].RunJSON(r.t.Context(), result, "admin", "info", "--dir", r.Nodes[0].Dirs[0])
}

// awaitStatus waits until every node answers, and the findings about sealing are exactly those with the given texts.
func (r *rig) awaitStatus(texts ...string) {
	r.t.Helper()
	r.await(fmt.Sprintf("the findings %q", texts), func() error {
		var info admin.Info
		if err := r.info(&info); err != nil {
			return err
		}
		got := slices.DeleteFunc(info.Health.All(), func(f admin.Finding) bool {
			return (f.Notice() && f.Kind != admin.KindUnsealed && f.Kind != admin.KindRevealedKeys) || f.Kind == admin.KindRecovery
		})
		if !slices.EqualFunc(got, texts, func(f admin.Finding, text string) bool { return strings.Contains(f.Text, text) }) {
			return fmt.Errorf("got %+v", got)
		}
		return nil
	})
}

func (r *rig) credentials(dir string) *pki.Credentials {
	r.t.Helper()
	creds, err := pki.OpenCredentials(dir, pki.NewNodeKey(r.key.path, [][]byte{r.key.bytes}))
	must.Succeed(r.t, err)
	return creds
}

// rootKey reads the key that --dir uses.
func (r *rig) rootKey() (key admin.Key) {
	r.t.Helper()
	file, err := os.ReadFile(filepath.Join(r.Nodes[0].Dirs[0], "credentials.json"))
	must.Succeed(r.t, err)
	file, err = pki.NewNodeKey(r.key.path, [][]byte{r.key.bytes}).Open("credentials.json", file)
	must.Succeed(r.t, err)
	must.Succeed(r.t, json.Unmarshal(file, &key))
	return key
}

// noteSecrets adds the keys that the nodes and root use now.
func (r *rig) noteSecrets(s secrets) {
	for _, n := range r.Nodes {
		s.addKeys(r.t, r.credentials(n.Dirs[0]))
	}
	root := r.rootKey()
	s["the secret of "+root.AccessKey] = []byte(root.Secret)
}

func client(n *testcluster.Node, key admin.Key) *s3.Client {
	return testsdk.S3(n.S3(), "us-east-1", key.AccessKey, key.Secret)
}

// fill stores an object, and returns the key of a new user who may read it.
func (r *rig) fill() admin.Key {
	t, c := r.t, client(r.Nodes[0], r.rootKey())
	_, err := c.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: new(bucket)})
	must.Succeed(t, err)
	_, err = c.PutObject(t.Context(), &s3.PutObjectInput{Bucket: new(bucket), Key: new("object"), Body: bytes.NewReader(r.object)})
	must.Succeed(t, err)
	return r.addUser("alice")
}

func (r *rig) addUser(name string) (key admin.Key) {
	r.adminJSON(&key, "user", "add", name, "--bucket", bucket, "--access", "read-write")
	return key
}

// wantObject reads the object through every node.
func (r *rig) wantObject(key admin.Key) {
	r.t.Helper()
	for _, n := range r.Running() {
		var got []byte
		r.await("a read through "+n.Name, func() error {
			out, err := client(n, key).GetObject(r.t.Context(), &s3.GetObjectInput{Bucket: new(bucket), Key: new("object")})
			if err == nil {
				defer out.Body.Close()
				got, err = io.ReadAll(out.Body)
			}
			return err
		})
		if !bytes.Equal(got, r.object) {
			r.t.Fatalf("%s returned other content", n.Name)
		}
	}
}
