package replication

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
)

// The exit statuses of objstore admin replication wait.
const (
	arrived  = 0
	timedOut = 4
	paused   = 5
	blocked  = 6
)

const maxHosts = 8 // of all the sites of a rig

// rig starts sites that share a subnet and a certificate.
type rig struct {
	stores.Rig
	network *testcluster.Network
	cert    *testcluster.Certificate // nil for plain HTTP
	binary  string
	hosts   int // in use
}

// site is a cluster, or MinIO. Its Server has the root key.
type site struct {
	stores.Server
	testcluster.Cluster        // empty for MinIO
	keyFile             string // of the user that replicates to it
}

func newRig(t *testing.T) *rig {
	r := &rig{Rig: stores.New(t), network: testcluster.MustReserve(t), binary: testcluster.MustBinary(t)}
	hosts := []string{"127.0.0.1"} // of proxies
	for i := range maxHosts {
		hosts = append(hosts, r.network.Host(i+1))
	}
	r.cert = testcluster.NewCertificate(t, hosts...)
	return r
}

// subtest runs a subtest on the sites that have been started. It must use its own buckets.
func (r *rig) subtest(name string, test func(*rig)) {
	r.Run(name, func(t *testing.T) {
		sub := *r
		sub.Rig = stores.New(t)
		test(&sub)
	})
}

// startSite starts a cluster. Each has its own root key and master key.
func (r *rig) startSite(nodes int, env ...string) *site {
	s, secret := &site{}, rand.Text()
	env = append(testcluster.Settings("OBJ_ROOT_ACCESS_KEY=root-key", "OBJ_ROOT_SECRET_KEY="+secret,
		"OBJ_META_GROUPS=1", "OBJ_DRIVE_BALLAST_BYTES=4MiB", "OBJ_RETRY_DEADLINE=1m", testcluster.MasterKey(r)), env...)
	for i := range nodes {
		r.hosts++
		s.Nodes = append(s.Nodes, &testcluster.Node{Name: fmt.Sprint("n", i+1), Binary: r.binary,
			Host: r.network.Host(r.hosts), Port: testcluster.BasePort, TLS: r.cert, Env: env,
			Dirs: []string{filepath.Join(r.TempDir(), "drive")}})
	}
	testcluster.Manage(r, s)
	r.Check(s.Form(r.Context(), "--allow-shared-device"))
	s.Server = r.ConnectTLS(s.Nodes[0].S3(), r.cert, "root-key", secret)
	return s
}

// restart starts the nodes that were stopped.
func (r *rig) restart(s *site) {
	for _, n := range s.Nodes {
		if !n.Running() {
			r.Check(n.Start("--existing", "--allow-shared-device"))
		}
	}
	r.Check(s.AwaitReady(r.Context()))
}

// destroy kills all nodes at once, and erases their drives.
func (r *rig) destroy(s *site) {
	r.Check(testcluster.StopNodes(syscall.SIGKILL, s.Running()...))
	for _, n := range s.Nodes {
		r.Check(os.RemoveAll(n.Dirs[0]))
	}
}

// startDestination starts one node with a user that may replicate to all its buckets.
func (r *rig) startDestination(env ...string) *site {
	s := r.startSite(1, env...)
	r.admin(s, "policy", "put", "replicator", r.leastPolicy(true))
	s.keyFile = must.TempFile(r, r.admin(s, "user", "add", "replicator", "--policy", "replicator", "--json"))
	return s
}

// startMinIO is startDestination for MinIO.
func (r *rig) startMinIO() *site {
	s, secret := &site{Server: r.StartMinIO(stores.MinIO{Env: []string{stores.MinIOKMS("default")}})}, rand.Text()
	r.mc(s, "admin", "policy", "create", "site", "replicator", r.leastPolicy(false))
	s.keyFile = must.TempFile(r, r.mc(s, "admin", "user", "add", "site", "replicator", secret, "--json"))
	r.mc(s, "admin", "policy", "attach", "site", "replicator", "--user", "replicator")
	return s
}

// command prepares a program that has the site's root key. mc knows the site as "site".
func (r *rig) command(s *site, program string, args ...string) *exec.Cmd {
	cmd := r.Command(program, args...)
	cmd.Env = append(append(cmd.Env, s.Alias("site")), s.Keys()...)
	if r.cert != nil {
		cmd.Env = append(cmd.Env, "SSL_CERT_FILE="+r.cert.File, "AWS_CA_BUNDLE="+r.cert.File)
	}
	return cmd
}

func (r *rig) mc(s *site, args ...string) string {
	r.Helper()
	out, _ := r.Exec(0, r.command(s, r.Tool("mc"), args...))
	return out
}

func (r *rig) adminCommand(s *site, args ...string) *exec.Cmd {
	n := s.Running()[0]
	return r.command(s, n.Binary, slices.Concat([]string{"admin"}, args, []string{"--endpoint", n.Admin()})...)
}

// admin runs objstore admin, which must succeed, and returns its output.
func (r *rig) admin(s *site, args ...string) string {
	r.Helper()
	out, _ := r.Exec(0, r.adminCommand(s, args...))
	return out
}

// adminFails requires an exit status, and returns all output.
func (r *rig) adminFails(s *site, status int, args ...string) string {
	r.Helper()
	out, errs := r.Exec(status, r.adminCommand(s, args...))
	return out + errs
}

func adminJSON[T any](r *rig, s *site, args ...string) (v T) {
	r.Helper()
	r.Check(json.Unmarshal([]byte(r.admin(s, append(args, "--json")...)), &v))
	return v
}

// await polls a condition. It fails at once if a node of the site crashes.
func (r *rig) await(s *site, what string, holds func() bool) {
	r.Helper()
	r.Check(s.Await(r.Context(), what, func() error {
		if !holds() {
			return errors.New("not yet")
		}
		return nil
	}))
}

// versions lists a bucket's versions and delete markers, each key's newest first.
func (r *rig) versions(s *site, bucket, prefix string) (all []minio.ObjectInfo) {
	r.Helper()
	options := minio.ListObjectsOptions{Prefix: prefix, Recursive: true, WithVersions: true}
	for o := range s.ListObjectsIter(r.Context(), bucket, options) {
		r.Check(o.Err)
		all = append(all, o)
	}
	return all
}

// sameTimes requires equal modification times in two buckets.
func (r *rig) sameTimes(got, want []minio.ObjectInfo) {
	r.Helper()
	if len(got) != len(want) {
		r.Fatalf("%d versions, want %d", len(got), len(want))
	}
	for i, o := range want {
		if got[i].Key != o.Key || !got[i].LastModified.Equal(o.LastModified) {
			r.Errorf("%q is from %v, want %q from %v", got[i].Key, got[i].LastModified, o.Key, o.LastModified)
		}
	}
}

// rule returns a replication configuration that includes delete markers.
func rule(target, destination, prefix string) string {
	return fmt.Sprintf(`<ReplicationConfiguration><Role>%s</Role><Rule><Status>Enabled</Status><Priority>1</Priority>
<Filter><Prefix>%s</Prefix></Filter><DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication>
<Destination><Bucket>arn:aws:s3:::%s</Bucket></Destination></Rule></ReplicationConfiguration>`, target, prefix, destination)
}

// withoutMarkers turns the result of rule into a configuration that leaves delete markers out.
func withoutMarkers(rule string) string {
	return strings.Replace(rule, "<DeleteMarkerReplication><Status>Enabled", "<DeleteMarkerReplication><Status>Disabled", 1)
}

// wait runs objstore admin replication wait, and requires an exit status.
func (r *rig) wait(s *site, bucket string, status int) {
	r.Helper()
	limit := patience.Limit
	if status == timedOut {
		limit = 2 * time.Second // longer than a cursor takes to be committed
	}
	r.Exec(status, r.adminCommand(s, "replication", "wait", bucket, "--timeout", limit.String()))
}

// arrives waits, and reports whether that ended without conflicts.
func (r *rig) arrives(s *site, bucket string) bool {
	r.Helper()
	out, err := r.adminCommand(s, "replication", "wait", bucket, "--timeout", patience.Limit.String()).CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || exit.ExitCode() != blocked) {
		r.Fatalf("wait for %s: %v\n%s", bucket, err, out)
	}
	return err == nil
}

func (r *rig) failures(s *site, bucket string) []admin.ReplicationFailure {
	r.Helper()
	return adminJSON[admin.ReplicationFailures](r, s, "replication", "failed", bucket).Failures
}
