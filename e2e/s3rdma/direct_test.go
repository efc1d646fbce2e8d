package s3rdma

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"testing"

	"objstore/client"
	"objstore/internal/edge/sigv4"
	"objstore/internal/test/testrand"
	"objstore/internal/verbs/double"
)

// placedShard is one shard as admin object shows it.
type placedShard struct {
	Index          int
	Node           string
	Path           string
	Offset, Length int64
	State          string
}

// shards asks where an object is.
func (c *cluster) shards(key string) []placedShard {
	c.t.Helper()
	var report struct{ Shards []placedShard }
	c.poll("a report on "+key, func() error {
		cmd := c.inside(c.bin, "admin", "object", "--json", "--dir", c.nodes[0].dir, "bucket/"+key)
		out, err := exec.Command(cmd[0], cmd[1:]...).Output()
		if err != nil {
			return errorf("%w: %s", err, out)
		}
		report.Shards = nil
		if err := json.Unmarshal(out, &report); err != nil {
			return err
		}
		for _, s := range report.Shards {
			if s.State != "ok" {
				return errorf("shard %d is %s", s.Index, s.State)
			}
		}
		return nil
	})
	return report.Shards
}

// roles returns the nodes that hold data shards of an object, and one that holds none: 2+2 over four nodes.
func (c *cluster) roles(key string) (data []int, gateway int) {
	c.t.Helper()
	holds := make([]bool, len(c.nodes))
	for _, s := range c.shards(key) {
		if s.Index < 2 {
			holds[c.named(s.Node)] = true
		}
	}
	gateway = slices.Index(holds, false)
	for i, h := range holds {
		if h {
			data = append(data, i)
		}
	}
	if gateway < 0 || len(data) == 0 {
		c.t.Fatalf("%s: nodes with data shards: %v", key, holds)
	}
	return data, gateway
}

func (c *cluster) named(name string) int {
	for i := range c.nodes {
		if name == fmt.Sprintf("n%d", i+1) {
			return i
		}
	}
	c.t.Fatalf("no node %q", name)
	return 0
}

// moved is what the double saw since it was last asked: body bytes written to clients, by node.
type movedBytes struct {
	c    *cluster
	seen int
}

func (m *movedBytes) next() (by []uint64, total uint64) {
	m.c.t.Helper()
	all, err := double.Accesses(m.c.fabric)
	if err != nil {
		m.c.t.Fatal(err)
	}
	by = make([]uint64, len(m.c.nodes))
	for _, a := range all[min(m.seen, len(all)):] {
		for i, nd := range m.c.nodes {
			if a.Op == "write" && a.By == nd.Process.PID() {
				by[i] += a.Bytes
				total += a.Bytes
			}
		}
	}
	m.seen = len(all)
	return by, total
}

// peek is next, except that the same bytes are reported again afterwards.
func (m *movedBytes) peek() []uint64 {
	m.c.t.Helper()
	reader := *m
	by, _ := reader.next()
	return by
}

// guard is room behind what is asked for, in which nothing may be written.
const guard = 64 << 10

// getVia asks one node for a range (n 0: everything) of an object into b, of which only so much is cleared and shown as
// holds looks at.
func (c *cluster) getVia(ctx context.Context, i int, key string, b *client.Buffer, size, off, n int64) (answer, error) {
	c.t.Helper()
	want, headers := n, []string(nil)
	if n > 0 {
		headers = append(headers, "range", fmt.Sprintf("bytes=%d-%d", off, off+n-1))
	} else {
		want = size
	}
	window := min(int(want)+guard, len(b.Bytes()))
	clear(b.Bytes()[:window])
	return c.raw(ctx, i, clientAddr, "GET", "/bucket/"+key, "", sigv4.UnsignedPayload, append([]string{"x-amz-rdma-token", c.token(b, 0, window)}, headers...)...)
}

// holds expects want at the start of b, and nothing behind it.
func holds(t *testing.T, what string, b *client.Buffer, want []byte) {
	t.Helper()
	got := b.Bytes()[:min(len(want)+guard, len(b.Bytes()))]
	if !bytes.Equal(got[:len(want)], want) {
		t.Fatalf("%s: other bytes came", what)
	}
	for _, x := range got[len(want):] {
		if x != 0 {
			t.Fatalf("%s: bytes were written behind the range", what)
		}
	}
}

// placedCluster is a cluster with direct placement on, and what looks at it.
type placedCluster struct {
	*cluster
	moved *movedBytes
	b     *client.Buffer
}

func startPlaced(t *testing.T, room int) *placedCluster {
	c := start(t, 4, "OBJ_S3_RDMA_DIRECT=on", "OBJ_VERIFY_INTERVAL=0s")
	cl := c.client(0, nil)
	c.bucket(cl, "bucket")
	return &placedCluster{c, &movedBytes{c: c}, c.buffer(cl, room)}
}

// healthy GETs a range until it was placed whole by the nodes that hold it: the first time, unless the machine is slow or
// something went wrong lately.
func (c *placedCluster) healthy(t *testing.T, gateway int, key string, body []byte, off, n int64) {
	t.Helper()
	what := fmt.Sprintf("%s, %d bytes at %d", key, n, off)
	c.poll("a GET that nodes place: "+what, func() error {
		c.moved.next()
		ranged := n
		if n == int64(len(body)) {
			ranged = 0
		}
		a, err := c.getVia(context.Background(), gateway, key, c.b, int64(len(body)), off, ranged)
		if err != nil || a.status != 200 && a.status != 206 {
			return errorf("%v, %v", a, err)
		}
		if a.bytes() != int(n) || a.reply != fmt.Sprint(a.status) {
			t.Fatalf("%s: %v", what, a)
		}
		holds(t, what, c.b, body[off:off+n])
		if by, total := c.moved.next(); by[gateway] > 0 || total != uint64(n) {
			return errorf("the nodes wrote %v, the gateway being %d", by, gateway)
		}
		return nil
	})
}

//test:deadline
func TestNodesPlaceBodiesThemselvesAndTheGatewayWhatTheyDoNot(t *testing.T) {
	r := testrand.Stream(t)
	c := startPlaced(t, 64<<20)
	t.Run("healthy", func(t *testing.T) { c.placeHealthy(t, r) })
	t.Run("takeover", func(t *testing.T) { c.takeOver(t, r) }) // kills a node at the end
}

func (c *placedCluster) placeHealthy(t *testing.T, r *rand.ChaCha8) {
	rng := rand.New(r)
	for _, n := range []int64{8<<10 + 1, 64 << 10, 200_001, 1 << 20, 5<<20 + 17, 8 << 20, 20<<20 + 3, 64 << 20} {
		key := fmt.Sprintf("of%d", n)
		body := random(r, int(n))
		c.put(key, body)
		_, gateway := c.roles(key)
		c.healthy(t, gateway, key, body, 0, n)
		for range 4 {
			off := rng.Int64N(n)
			c.healthy(t, gateway, key, body, off, 1+rng.Int64N(n-off))
		}
		c.healthy(t, gateway, key, body, n-1, 1)
	}

	t.Run("the node that is asked holds a shard", func(t *testing.T) {
		const n = 5<<20 + 17
		key := fmt.Sprintf("of%d", n)
		data, _ := c.roles(key)
		c.poll("a GET that nodes place", func() error {
			through := c.metric(data[0], `objstore_s3_rdma_direct_bytes_total{path="gateway"}`)
			c.moved.next()
			if a, err := c.getVia(context.Background(), data[0], key, c.b, n, 0, 0); err != nil || a.status != 200 {
				return errorf("%v, %v", a, err)
			}
			by, total := c.moved.next()
			if through != c.metric(data[0], `objstore_s3_rdma_direct_bytes_total{path="gateway"}`) || total != n || by[data[0]] == 0 || by[data[0]] == n {
				return errorf("nodes wrote %v", by)
			}
			return nil
		})
	})
	t.Run("an object of parts", func(t *testing.T) {
		ctx, cl := context.Background(), c.client(1, nil)
		id, err := cl.StartUpload(ctx, "bucket", "parts")
		if err != nil {
			t.Fatal(err)
		}
		var parts []client.Part
		var whole []byte
		b := c.buffer(cl, client.MinPart+1)
		for i, n := range []int{client.MinPart, client.MinPart + 1, 77_777} {
			piece := random(r, n)
			whole = append(whole, piece...)
			copy(b.Bytes(), piece)
			p, _, err := cl.PutPart(ctx, "bucket", "parts", id, i+1, b, n)
			if err != nil {
				t.Fatal(err)
			}
			parts = append(parts, p)
		}
		if _, err := cl.Complete(ctx, "bucket", "parts", id, parts); err != nil {
			t.Fatal(err)
		}
		for range 4 {
			off := rng.Int64N(int64(len(whole)))
			n := 1 + rng.Int64N(int64(len(whole))-off)
			a, err := c.getVia(ctx, 0, "parts", c.b, int64(len(whole)), off, n)
			if err != nil || a.status != 206 || a.bytes() != int(n) {
				t.Fatalf("%d bytes at %d: %v, %v", n, off, a, err)
			}
			holds(t, "a range of parts", c.b, whole[off:off+n])
		}
	})
	t.Run("a body inside of its row goes through the node that was asked", func(t *testing.T) {
		body := random(r, 5000)
		c.put("inline", body)
		c.moved.next()
		a, err := c.getVia(context.Background(), 2, "inline", c.b, 5000, 0, 0)
		if err != nil || a.status != 200 || a.bytes() != 5000 {
			t.Fatalf("%v, %v", a, err)
		}
		holds(t, "inline", c.b, body)
		if by, total := c.moved.next(); by[2] != 5000 || total != 5000 {
			t.Errorf("nodes wrote %v, expected 5000 by the one that was asked", by)
		}
	})
	t.Run("the share is shown", func(t *testing.T) {
		for i := range c.nodes {
			placed, through := c.metric(i, `objstore_s3_rdma_direct_bytes_total{path="direct"}`), c.metric(i, `objstore_s3_rdma_direct_bytes_total{path="gateway"}`)
			t.Logf("node %d: %.0f bytes placed by nodes, %.0f through it", i+1, placed, through)
		}
		cmd := c.inside(c.bin, "admin", "info", "--dir", c.nodes[0].dir)
		if out, err := exec.Command(cmd[0], cmd[1:]...).Output(); err != nil || !bytes.Contains(out, []byte("DIRECT PLACEMENT")) {
			t.Errorf("admin info: %v\n%s", err, out)
		}
	})
}
