package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
	"objstore/internal/test/testwait"
)

// gossipAddr is the port after the internode port (objstore dev --help).
func gossipAddr(t *testing.T, n node) string {
	host, port, err := net.SplitHostPort(n.Internode)
	if err != nil {
		t.Fatal(err)
	}
	p, err := strconv.Atoi(port)
	if err != nil {
		t.Fatal(err)
	}
	return net.JoinHostPort(host, strconv.Itoa(p+1))
}

// rubbish is what no peer and no client sends.
func rubbish(seed uint64) [][]byte {
	return [][]byte{
		testrand.Bytes(64, seed, 1), testrand.Bytes(100_000, seed, 2), make([]byte, 5000), bytes.Repeat([]byte{0xff}, 1<<20),
		[]byte("GET / HTTP/1.1\r\n\r\n"), []byte("BREW /pot HTTP/9.9\r\nHost: here\r\nContent-Length: -1\r\n\r\n"),
		append([]byte{0x16, 3, 1, 0x40, 0, 1, 0, 0x3f, 0xfc, 3, 3}, testrand.Bytes(20_000, seed, 3)...), // begins like a TLS hello
		append([]byte("PUT /x/y HTTP/1.1\r\nHost: here\r\nTransfer-Encoding: chunked\r\n\r\nffffffffffffffff\r\n"), testrand.Bytes(3000, seed, 4)...),
		append([]byte("GET /x HTTP/1.1\r\nHost: here\r\nX-Long: "), bytes.Repeat([]byte("a"), 3<<20)...),
	}
}

// throw sends something to a port and reads until the other side has closed. It ends our direction only when the other
// side is to need that.
func throw(addr string, b []byte, end bool) error {
	conn, err := net.DialTimeout("tcp", addr, patience.Limit)
	if err != nil {
		return fmt.Errorf("%s: %w", addr, err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(patience.Limit)) // the longest of the servers' own limits is 30 s
	_, _ = conn.Write(b)                             // it may be closed before all is written
	if end {
		_ = conn.(*net.TCPConn).CloseWrite()
	}
	_, err = io.Copy(io.Discard, conn)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("%s: the connection was not closed", addr)
	}
	return nil // closed or reset
}

// TestGarbageOnAnyPortIsDroppedAndCounted throws rubbish at all ports of all nodes while the cluster serves.
func TestGarbageOnAnyPortIsDroppedAndCounted(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{})
	s, cl := testrand.Seed(t), c.sdk(c.node("n1"), 5)
	body := testrand.Bytes(300_000, s, 99)
	createBucket(t, cl, "calm")
	if err := putObject(t, cl, "calm", "before", body); err != nil {
		t.Fatal(err)
	}
	const refused = "objstore_cluster_connections_refused_total" // neither TLS nor a plaintext this node takes
	const gossip = `objstore_cluster_events_total{event="gossip_refused"}`
	before := c.devFile
	var wg sync.WaitGroup
	for _, n := range c.Nodes {
		for _, b := range rubbish(s) {
			for _, addr := range []string{n.Internode, gossipAddr(t, n)} {
				wg.Go(func() {
					if err := throw(addr, b, false); err != nil {
						t.Error(err)
					}
				})
			}
			for _, url := range []string{n.S3, n.Admin} {
				wg.Go(func() {
					if err := throw(strings.TrimPrefix(url, "http://"), b, true); err != nil {
						t.Error(err)
					}
				})
			}
		}
		udp, err := net.Dial("udp", gossipAddr(t, n))
		if err != nil {
			t.Fatal(err)
		}
		for i := range 50 {
			_, _ = udp.Write(testrand.Bytes(1+i*20, s, uint64(100+i)))
		}
		udp.Close()
	}
	wg.Wait()
	for _, n := range before.Nodes {
		if !running(n.PID) {
			t.Errorf("%s did not survive", n.Name)
		}
		for _, series := range []string{refused, gossip} {
			testwait.Await(t, series+" to count", func() error {
				v, err := nodeMetric(n, series)
				if err == nil && v == 0 {
					err = fmt.Errorf("%s: it is 0", n.Name)
				}
				return err
			})
		}
		if err := readBack(t, c.sdk(n, 5), "calm", "before", digestBytes(body)); err != nil {
			t.Error(err)
		}
	}
	if err := putObject(t, cl, "calm", "after", body); err != nil {
		t.Error(err)
	}
	presignedAdministersNothing(t, c)
}

// presignedAdministersNothing sends the admin port what an application presigned for S3 clients: the key of an object may be an admin call.
func presignedAdministersNothing(t *testing.T, c *cluster) {
	t.Helper()
	o := c.sdk(c.Nodes[0], 1).Options()
	o.BaseEndpoint, o.UsePathStyle = aws.String("http://s3.example.net"), false
	for _, key := range []string{"v1/config", "v1/info"} {
		signed, err := s3.NewPresignClient(s3.New(o)).PresignGetObject(t.Context(), &s3.GetObjectInput{Bucket: aws.String("uploads"), Key: &key})
		if err != nil {
			t.Fatal(err)
		}
		const host = "uploads.s3.example.net"
		r, err := http.NewRequestWithContext(t.Context(), "GET", strings.Replace(signed.URL, "http://"+host, c.Nodes[0].Admin, 1), nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Host = host
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		text, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if resp.StatusCode != http.StatusForbidden || !bytes.Contains(text, []byte("presigned")) {
			t.Errorf("%s: status %d: %s", key, resp.StatusCode, text)
		}
	}
}

// server runs `objstore server` until it ends, or until ready says so when that is not nil, and returns what it printed.
func server(t *testing.T, env []string, ready func(s3 string) bool, args ...string) (string, error) {
	t.Helper()
	return serverAt(t, spareNode(t), env, ready, args...)
}

func serverAt(t *testing.T, n *testcluster.Node, env []string, ready func(s3 string) bool, args ...string) (string, error) {
	t.Helper()
	n.Env = env
	must.Succeed(t, n.Start(args...))
	defer n.Kill()
	if ready != nil {
		testwait.Await(t, "the server", func() error {
			if n.Process.Err() == nil && !ready(n.S3()) {
				return errors.New("not ready")
			}
			return nil
		})
		n.Process.Signal(syscall.SIGTERM)
	}
	must.Succeed(t, n.Process.Wait())
	if state := n.Process.Cmd.ProcessState; !state.Success() {
		return n.Process.Output(), &exec.ExitError{ProcessState: state}
	}
	return n.Process.Output(), nil
}

// refusal is a start that must not succeed.
func refusal(t *testing.T, env []string, names []string, args ...string) {
	t.Helper()
	out, err := server(t, env, nil, args...)
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() < 1 {
		t.Fatalf("%v: ended with %v, expected an exit status of 1 or 2\n%s", args, err, out)
	}
	lines := strings.Split(strings.TrimSpace(out), "\n")
	last := lines[len(lines)-1]
	for _, name := range names {
		if !strings.Contains(last, name) {
			t.Errorf("%v %v: the last line does not name %q: %s", env, args, name, last)
		}
	}
}

//test:smoke
func TestSettingsAndFoldersThatAreWrongAreRefusedByName(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	up := func(url string) bool {
		resp, err := http.Get(url + "/-/ready")
		if err != nil {
			return false
		}
		resp.Body.Close()
		return resp.StatusCode == http.StatusOK
	}
	for _, name := range []string{"a", "b"} {
		if out, err := server(t, nil, up, at(name)); err != nil {
			t.Fatalf("a server on a fresh folder: %v\n%s", err, out)
		}
	}
	if out, err := server(t, nil, up, "--join", "127.0.0.1:1,127.0.0.1:2", "--token-file", at("unused"), at("b")); err != nil {
		t.Errorf("a member did not ignore a malformed --join: %v\n%s", err, out)
	}
	if err := os.Mkdir(at("foreign"), 0o700); err != nil {
		t.Fatal(err)
	}
	must.WriteFile(t, filepath.Join(at("foreign"), "letter.txt"), "dear")
	for _, tc := range []struct {
		name  string
		env   []string
		names []string // in the message
		args  []string
	}{
		{"folders of two clusters", nil, []string{at("a"), at("b"), "cluster"}, []string{"--allow-shared-device", at("a"), at("b")}},
		{"somebody else's folder", nil, []string{at("foreign")}, []string{at("foreign")}},
		{"a folder that is not there beside one of a node", nil, []string{at("new") + " does not exist", at("a")}, []string{"--allow-shared-device", at("a"), at("new")}},
		{"two folders on one device", nil, []string{at("x"), at("y"), "--allow-shared-device"}, []string{at("x"), at("y")}},
		{"an unknown setting", []string{"OBJ_VERIFY_INTERVALL=1h"}, []string{"OBJ_VERIFY_INTERVALL"}, []string{at("z")}},
		{"a bad setting", []string{"OBJ_VERIFY_INTERVAL=soon"}, []string{"OBJ_VERIFY_INTERVAL", "soon"}, []string{at("z")}},
		{"RDMA without a device", []string{"OBJ_RDMA_INTERNODE=on"}, []string{"OBJ_RDMA_INTERNODE"}, []string{at("z")}},
	} {
		t.Run(tc.name, func(t *testing.T) { refusal(t, tc.env, tc.names, tc.args...) })
	}
	if _, err := os.Stat(filepath.Join(at("z"), "objstore.json")); err == nil {
		t.Error("a refused start left an identity")
	}
	for _, name := range []string{"new", "x", "y", "z"} {
		if _, err := os.Stat(at(name)); err == nil {
			t.Errorf("a refused start left the folder %s that it made", at(name))
		}
	}
	if b, err := os.ReadFile(filepath.Join(at("foreign"), "letter.txt")); err != nil || string(b) != "dear" {
		t.Errorf("somebody else's file: %q, %v", b, err)
	}
	if out, err := server(t, nil, up, at("a")); err != nil {
		t.Errorf("the cluster whose folder was refused beside another's: %v\n%s", err, out)
	}
}

// TestFullDrivesRefuseWritesAndServeReads fills two nodes' 256 MiB drives: a write needs three of four shards.
func TestFullDrivesRefuseWritesAndServeReads(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if os.Geteuid() != 0 {
		missing(t, "the right to mount", "run the test as root")
	}
	if !testcluster.Isolate(t) {
		return
	}
	dir := t.TempDir()
	for _, name := range []string{"n3", "n4"} {
		at := filepath.Join(dir, name)
		if err := os.Mkdir(at, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := syscall.Mount("tmpfs", at, "tmpfs", 0, "size=256m,mode=0700"); err != nil {
			missing(t, "a mounted tmpfs ("+err.Error()+")", "run the test with CAP_SYS_ADMIN")
		}
		t.Cleanup(func() {
			if err := syscall.Unmount(at, syscall.MNT_DETACH); err != nil {
				t.Error(err)
			}
		})
	}
	c := startCluster(t, options{dir: dir, env: []string{"OBJ_DRIVE_RESERVE_BYTES=auto", "OBJ_DRIVE_BALLAST_BYTES=auto", "OBJ_DRIVE_SEGMENT_BYTES=auto"}})
	s, cl := testrand.Seed(t), c.sdk(c.node("n1"), 1)
	createBucket(t, cl, "full")
	const size = 4 << 20 // 2 MiB for each drive and object
	want, unknown := fillDrives(t, cl, s, size)
	stored := slices.Sorted(maps.Keys(want))
	if len(stored) < 40 {
		t.Fatalf("only %d objects fit", len(stored))
	}
	l, err := cl.ListObjectsV2(testwait.Context(t, time.Minute), &s3.ListObjectsV2Input{Bucket: strp("full")})
	if err != nil {
		t.Fatal(err)
	}
	var listed []string
	for _, o := range l.Contents {
		if !slices.Contains(unknown, *o.Key) {
			listed = append(listed, *o.Key)
		}
	}
	if !slices.Equal(listed, stored) {
		t.Errorf("listed %v, expected %v", listed, stored)
	}
	for i, n := 0, 0; n < 12 && i < len(stored); i, n = i+len(stored)/12+1, n+1 { // reads go on, from the full nodes too
		if err := readBack(t, c.sdk(c.Nodes[n%4], 3), "full", stored[i], want[stored[i]]); err != nil {
			t.Error(err)
		}
	}
	for _, key := range stored[:30] { // deleting goes on as well, and makes room
		if _, err := c.sdk(c.node("n1"), 3).DeleteObject(testwait.Context(t, time.Minute), &s3.DeleteObjectInput{Bucket: strp("full"), Key: &key}); err != nil {
			t.Errorf("delete on full drives: %v", err)
		}
	}
	testwait.Await(t, "a write after deletes", func() error {
		return putObject(t, cl, "full", "again", testrand.Bytes(size, s, 2000))
	})
}

// fillDrives writes to the bucket "full" until one key is refused three times in a row. One refusal is not final: a drive
// that missed a shard of an acknowledged object still has room, and the write quorum needs only one of the two small drives.
// unknown lists the keys whose writes may still take effect.
func fillDrives(t *testing.T, cl *s3.Client, s uint64, size int) (stored map[string]digest, unknown []string) {
	t.Helper()
	const most = 130 // 256 MiB hold fewer shards of 2 MiB
	stored = map[string]digest{}
	for i, inARow := 0, 0; inARow < 3; {
		if len(stored) == most {
			t.Fatalf("%d objects of %d bytes went onto drives of 256 MiB", most, size)
		}
		testwait.Await(t, "a definite answer to a put", func() error {
			key, body := fmt.Sprintf("o%03d", i), testrand.Bytes(size, s, uint64(i))
			err := putObject(t, cl, "full", key, body)
			switch a, ok := answered(err); {
			case err == nil:
				stored[key], i, inARow = digestBytes(body), i+1, 0
			case !ok || a.status == http.StatusServiceUnavailable: // a busy machine
				unknown, i, inARow = append(unknown, key), i+1, 0
				return err
			case a.code == "StorageFull" && a.status == http.StatusInsufficientStorage:
				inARow++
				_, err := cl.HeadObject(testwait.Context(t, time.Minute), &s3.HeadObjectInput{Bucket: strp("full"), Key: &key})
				if a, ok := answered(err); !ok || a.status != http.StatusNotFound {
					t.Errorf("%s was refused; then HEAD: %v, expected 404", key, err)
				}
			default:
				t.Fatalf("a full drive: answer %+v (%v), expected 507 StorageFull", a, err)
			}
			return nil
		})
	}
	t.Logf("%d objects fit", len(stored))
	return stored, unknown
}

func strp(s string) *string { return &s }

// TestTooFewNodesAnswer503Soon kills three of four nodes. What cannot be known is neither absent nor waited for.
//
//test:quiet
//test:deadline
func TestTooFewNodesAnswer503Soon(t *testing.T) {
	const retry = 4 * time.Second  // OBJ_RETRY_DEADLINE
	const bound = 30 * time.Second // on a machine that has time
	c := startCluster(t, options{defaults: true, env: []string{"OBJ_RETRY_DEADLINE=" + retry.String()}})
	s, n1 := testrand.Seed(t), c.node("n1")
	cl := c.sdk(n1, 1)
	large, small := testrand.Bytes(1<<20, s, 1), testrand.Bytes(1000, s, 2)
	buckets := []string{"few-1", "few-2", "few-3", "few-4"} // in several groups
	for _, b := range buckets {
		createBucket(t, c.sdk(n1, 5), b)
		for key, body := range map[string][]byte{"large": large, "small": small} {
			if err := putObject(t, c.sdk(n1, 5), b, key, body); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, n := range []string{"n2", "n3", "n4"} {
		c.kill(n)
	}
	awaitEndOfLeaderLeases(t, cl, buckets)
	var wg sync.WaitGroup
	for _, b := range buckets {
		for name, ask := range map[string]func(ctx context.Context) error{
			"GET large":                      func(ctx context.Context) error { return get(ctx, cl, b, "large") },
			"GET small":                      func(ctx context.Context) error { return get(ctx, cl, b, "small") },
			"GET of a key that is not there": func(ctx context.Context) error { return get(ctx, cl, b, "absent") },
			"HEAD": func(ctx context.Context) error {
				_, err := cl.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &b, Key: strp("large")})
				return err
			},
			"PUT": func(ctx context.Context) error {
				_, err := cl.PutObject(ctx, &s3.PutObjectInput{Bucket: &b, Key: strp("new"), Body: bytes.NewReader(large)})
				return err
			},
			"DELETE": func(ctx context.Context) error {
				_, err := cl.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &b, Key: strp("small")})
				return err
			},
			"LIST": func(ctx context.Context) error {
				_, err := cl.ListObjectsV2(ctx, &s3.ListObjectsV2Input{Bucket: &b})
				return err
			},
		} {
			wg.Go(func() {
				clock := patience.Start()
				err := ask(testwait.Context(t, patience.Limit))
				took := clock.Elapsed()
				if err == nil {
					t.Errorf("%s of %s succeeded after %s with one node of four", name, b, took.Wall)
					return
				}
				if a, ok := answered(err); !ok || a.status != http.StatusServiceUnavailable || a.retryAfter == "" {
					t.Errorf("%s of %s: after %s: %v (%+v), expected 503 with Retry-After", name, b, took.Wall, err, a)
				}
				took.Within(t, bound, name+" of "+b)
			})
		}
	}
	wg.Wait()
	c.comeBack(t, buckets, large, small)
}

// awaitEndOfLeaderLeases waits until a node without a majority answers no read. A leader lease lets it answer for up to 50 ms.
func awaitEndOfLeaderLeases(t *testing.T, cl *s3.Client, buckets []string) {
	t.Helper()
	const longerThanALease = 100 * time.Millisecond
	for _, bucket := range buckets {
		testwait.Until(t, "a read of "+bucket+" that is not answered", func() bool {
			return get(testwait.Context(t, longerThanALease), cl, bucket, "small") != nil
		})
	}
}

// comeBack starts the three nodes, together, for none of them is ready alone.
func (c *cluster) comeBack(t *testing.T, buckets []string, large, small []byte) {
	var wg sync.WaitGroup
	for _, n := range []string{"n2", "n3", "n4"} {
		wg.Go(func() {
			if _, err := c.try("dev", "start", n, "--dir", c.dir); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if err := c.readDev(); err != nil {
		t.Fatal(err)
	}
	for i, b := range buckets {
		cl := c.sdk(c.Nodes[i], 5)
		if err := readBack(t, cl, b, "large", digestBytes(large)); err != nil {
			t.Error(err)
		}
		// The 503 of DELETE left its outcome open: the object is there as it was, or it is gone.
		if err := readBack(t, cl, b, "small", digestBytes(small)); err != nil {
			if a, ok := answered(err); !ok || a.status != http.StatusNotFound {
				t.Error(err)
			}
		}
	}
}

func get(ctx context.Context, cl *s3.Client, bucket, key string) error {
	out, err := cl.GetObject(ctx, &s3.GetObjectInput{Bucket: &bucket, Key: &key})
	if err != nil {
		return err
	}
	defer out.Body.Close()
	_, err = io.Copy(io.Discard, out.Body)
	return err
}
