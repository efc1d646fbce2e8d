package s3rdma

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"objstore/client"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
	"objstore/internal/verbs/double"
)

// defaultCache gives the gateways the cache of a small node, which the harness would turn off.
const defaultCache = "OBJ_GET_CACHE_BYTES=64MiB"

// fabricBytes returns what the emulated adapters have moved, plus all IP traffic of the nodes: with
// each other over their loopback interface, and with clients.
func (c *cluster) fabricBytes() (total uint64) {
	accesses, err := double.Accesses(c.fabric)
	c.check(err)
	for _, a := range accesses {
		total += a.Bytes
	}
	table, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", c.space.Process.Pid))
	c.check(err)
	const received, sent = 0, 8
	for line := range strings.Lines(string(table)) {
		name, counts, _ := strings.Cut(strings.TrimSpace(line), ":")
		for _, column := range map[string][]int{"lo": {sent}, "servers": {received, sent}}[name] {
			n, err := strconv.ParseUint(strings.Fields(counts)[column], 10, 64)
			c.check(err)
			total += n
		}
	}
	return total
}

// expectCrossings bounds the bytes on the fabric for each of the n bytes that read delivers.
func (c *cluster) expectCrossings(what string, n int, least, most float64, read func()) {
	c.t.Helper()
	before := c.fabricBytes()
	read()
	ratio := float64(c.fabricBytes()-before) / float64(n)
	c.t.Logf("%s: %.3f bytes on the fabric per byte delivered", what, ratio)
	if ratio < least || ratio > most {
		c.t.Errorf("%s: expected %.2f to %.2f", what, least, most)
	}
}

// putParts stores body in parts of the given size.
func (c *cluster) putParts(cl *client.Client, key string, body []byte, size int) {
	ctx, buf := c.t.Context(), c.buffer(cl, size)
	upload, err := cl.StartUpload(ctx, "bucket", key)
	c.check(err)
	var parts []client.Part
	for chunk := range slices.Chunk(body, size) {
		part, _, err := cl.PutPart(ctx, "bucket", key, upload, len(parts)+1, buf, copy(buf.Bytes(), chunk))
		c.check(err)
		parts = append(parts, part)
	}
	_, err = cl.Complete(ctx, "bucket", key, upload, parts)
	c.check(err)
}

// pythonReader reads each key of its input in ranges that are aligned to nothing, and prints the
// SHA-256 of the body.
const pythonReader = `
import hashlib, sys, objstore_rdma
with objstore_rdma.Client(require_rdma=True, devices="mlx5_0", part_size=11_000_001) as client:
    client.head("bucket", "single")
    print("ready", flush=True)
    for key in sys.stdin:
        body = bytearray(int(sys.argv[1]))
        client.get_into("bucket", key.strip(), body)
        print(hashlib.sha256(body).hexdigest(), flush=True)
`

// startPythonReader returns a function that reads a key through node 0, and compares it with body.
// Python has started by then, so the heartbeats of that time do not count as traffic of a read.
func (c *cluster) startPythonReader(python string, body []byte) func(key string) {
	cmd := exec.Command(python, "-c", pythonReader, strconv.Itoa(len(body)))
	cmd.Env, cmd.Stderr = append(c.pythonEnv(), pythonPath(c.t)), c.t.Output()
	keys, err := cmd.StdinPipe()
	c.check(err)
	answers, err := cmd.StdoutPipe()
	c.check(err)
	c.check(cmd.Start())
	c.t.Cleanup(func() { c.check(errors.Join(keys.Close(), cmd.Wait())) })
	lines, digest := bufio.NewScanner(answers), fmt.Sprintf("%x", sha256.Sum256(body))
	expect := func(want string) {
		if !lines.Scan() || lines.Text() != want {
			c.t.Fatalf("Python printed %q, expected %q", lines.Text(), want)
		}
	}
	expect("ready")
	return func(key string) {
		fmt.Fprintln(keys, key)
		expect(digest)
	}
}

// The soak run has twelve nodes, so 8+4.
//
//test:alone because a node that starves for a second loses its placements
func TestAFirstGetCrossesTheFabricOnce(t *testing.T) {
	needPlacementMemory(t)
	python := testcluster.Python(t, "pytest", "botocore", "numpy")
	space := &cluster{t: t, fabric: needDevice(t), bin: testcluster.MustBinary(t)}
	space.network(0)
	const offset = 20 // without it, node 10 would have the client's address
	c := space.startAnother(testcluster.SoakSize(4, 12), offset, func(int) []string {
		return []string{defaultCache, noHedge, "OBJ_PUT_GRACE=10s"}
	})
	body := random(testrand.Stream(t), testcluster.SoakSize(30, 60)<<20+12_345)
	cl := c.client(1, nil) // Python reads through node 0
	c.bucket(cl, "bucket")
	c.put("single", body)
	c.putParts(cl, "multipart", body, 7<<20+1)
	buf, getInPython := c.buffer(cl, len(body)), c.startPythonReader(python, body)
	get := func(key string) func() {
		return func() {
			clear(buf.Bytes())
			if _, err := cl.Get(t.Context(), "bucket", key, buf, 0, 0); err != nil || !bytes.Equal(buf.Bytes(), body) {
				t.Errorf("%s: %v, or wrong bytes", key, err)
			}
		}
	}
	for _, key := range []string{"single", "multipart"} {
		c.expectCrossings("Go, "+key, len(body), 1, 1.05, get(key))
		c.expectCrossings("Python, "+key, len(body), 1, 1.05, func() { getInPython(key) })
		if key == "single" {
			c.expectCrossings("the second read, which fills the cache", len(body), 1.45, 2.1, get(key))
		}
	}
}

//test:alone because a node that starves for a second loses its placements
func TestHotObjectsAndBatchesWithDirectPlacement(t *testing.T) {
	needPlacementMemory(t)
	c := start(t, 4, defaultCache, noHedge, "OBJ_PUT_GRACE=10s", testcluster.MasterKey(t))
	cl := c.client(0, nil)
	c.bucket(cl, "bucket")
	c.expectHotObjectShared(cl)
	if c.metric(0, unstagedBytes) < c.metric(0, "objstore_s3_cache_hit_bytes_total") {
		t.Error("cache hits were staged")
	}
	c.expectLargeEntriesPlaced(cl)
	c.expectEveryDetourCounted(0)
}

func (c *cluster) expectHotObjectShared(cl *client.Client) {
	body := random(testrand.Stream(c.t), testcluster.SoakSize(9, 64)<<20)
	c.put("hot", body)
	var readers errgroup.Group
	begin := make(chan struct{})
	for range 32 {
		buf := c.buffer(cl, len(body))
		readers.Go(func() error {
			<-begin
			res, err := cl.Get(c.t.Context(), "bucket", "hot", buf, 0, 0)
			if err == nil && (!res.RDMA || !bytes.Equal(buf.Bytes(), body)) {
				err = fmt.Errorf("%+v, or wrong bytes", res)
			}
			return err
		})
	}
	close(begin)
	c.check(readers.Wait())
	size := float64(len(body))
	placed := c.metric(0, `objstore_s3_rdma_direct_bytes_total{path="direct"}`) / size
	fetched := (c.metric(0, `objstore_shard_bytes_total{op="get",transport="tcp"}`) +
		c.metric(0, `objstore_shard_bytes_total{op="get",transport="local"}`)) / size
	c.t.Logf("for 32 readers, the object was placed %.2f times and fetched %.2f times", placed, fetched)
	if placed == 0 || fetched < 1 || placed+fetched > 3 {
		c.t.Error("expected both, and at most 3 times in all")
	}
}

func (c *cluster) expectLargeEntriesPlaced(cl *client.Client) {
	const mib = 1 << 20
	source := testrand.Stream(c.t)
	r := &batchRig{c, map[string][]byte{}, cl, c.buffer(cl, 24*mib), random(source, 24*mib)}
	for key, size := range map[string]int{"inline": 4001, "small": 112 << 10, "medium": 2*mib + 3, "large": 9 * mib} {
		r.objects[key] = random(source, size)
		c.put(key, r.objects[key])
	}
	encrypting, err := cl.WithEncryption(client.SSES3())
	c.check(err)
	r.objects["encrypted"] = random(source, 3*mib)
	_, err = encrypting.Put(c.t.Context(), "bucket", "encrypted", r.into, copy(r.into.Bytes(), r.objects["encrypted"]))
	c.check(err)

	const placedBytes = `objstore_s3_rdma_direct_bytes_total{path="direct"}`
	before := c.metric(0, placedBytes)
	for range 2 { // the second time, the large entries are hot
		r.expectServed(
			client.BatchEntry{Key: "small", At: new(23 * mib)},
			client.BatchEntry{Key: "large", Length: 3*mib + 5, At: new(15*mib + 1)},
			client.BatchEntry{Key: "large", Offset: 3*mib + 5, At: new(7)},
			client.BatchEntry{Key: "encrypted"}, client.BatchEntry{Key: "absent"},
			client.BatchEntry{Key: "medium"}, client.BatchEntry{Key: "inline"})
		if placed := c.metric(0, placedBytes) - before; placed != 11*mib+3 {
			c.t.Errorf("%.0f bytes were placed, expected those of the large, unencrypted entries once", placed)
		}
	}
	r.expectClean()
}
