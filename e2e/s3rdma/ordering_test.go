package s3rdma

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"objstore/client"
	"objstore/e2e/internal/release"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
	"objstore/internal/verbs/double"
)

const (
	lateWrites = "late write 0 -1"
	everyRead  = "get range batch"
)

// orderingRig reads one object in several ways, and watches who writes it to the client.
type orderingRig struct {
	*cluster
	key  string
	body []byte
	seen int // accesses
}

func newOrderingRig(c *cluster) *orderingRig {
	r := &orderingRig{cluster: c, key: "key", body: random(testrand.Stream(c.t), 5<<20+3)} // more than one batch
	c.bucket(c.client(0, nil), "bucket")
	c.put(r.key, r.body)
	return r
}

func (r *orderingRig) goClient(node int, transport client.Transport) *client.Client {
	return r.client(node, func(cfg *client.Config) { cfg.Transport = transport })
}

// wrongInGo returns the ways of reading that succeed with wrong bytes, as testdata/read_back.py does.
func (r *orderingRig) wrongInGo(cl *client.Client) string {
	r.t.Helper()
	ctx, third := r.t.Context(), len(r.body)/3
	var parts []client.BatchEntry
	for _, i := range []int{2, 0, 1} {
		parts = append(parts, client.BatchEntry{Key: r.key, Offset: int64(i * third), Length: int64(third), At: new(i * third)})
	}
	isRight := func(want []byte, read func(*client.Buffer) (client.Result, error)) bool {
		b, err := cl.Alloc(len(want))
		r.check(err)
		defer func() { r.check(b.Close()) }()
		r.poll("a read over RDMA", func() error {
			res, err := read(b)
			return servedAsAsked(cl, res, err)
		})
		return bytes.Equal(b.Bytes(), want)
	}
	get := func(b *client.Buffer) (client.Result, error) { return cl.Get(ctx, "bucket", r.key, b, 0, 0) }
	isRight(r.body, get) // the first GET to a target is read back
	right := map[string]bool{
		"get": isRight(r.body, get),
		"range": isRight(r.body[7:third], func(b *client.Buffer) (client.Result, error) {
			return cl.Get(ctx, "bucket", r.key, b, 7, int64(third-7))
		}),
		"batch": isRight(r.body[:3*third], func(b *client.Buffer) (client.Result, error) {
			_, res, err := cl.GetBatch(ctx, "bucket", parts, b)
			return res, err
		}),
	}
	return strings.Join(slices.DeleteFunc(strings.Fields(everyRead), func(name string) bool { return right[name] }), " ")
}

func (r *orderingRig) wrongInPython(python string, node int, transport client.Transport) string {
	r.t.Helper()
	file := filepath.Join(r.dir, "body")
	r.check(os.WriteFile(file, r.body, 0o600))
	ctx, cancel := context.WithTimeout(r.t.Context(), patience.Limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, python, "testdata/read_back.py", strings.ToLower(transport.String()), file, r.key)
	cmd.Env = append(r.pythonEnv(), pythonPath(r.t), "AWS_ENDPOINT_URL="+r.nodes[node].url())
	return strings.TrimSpace(testcluster.MustRun(r.t, cmd))
}

// written is the bytes that one node wrote to memory of each ordering.
type written struct{ strict, relaxed uint64 }

// writes returns what each node has written since the last call.
func (r *orderingRig) writes() []written {
	r.t.Helper()
	all, err := double.Accesses(r.fabric)
	r.check(err)
	by := make([]written, len(r.nodes))
	for _, a := range all[r.seen:] {
		i := slices.IndexFunc(r.nodes, func(n *node) bool { return n.Process.PID() == a.By })
		switch {
		case i < 0 || a.Op != "write":
		case a.Relaxed:
			by[i].relaxed += a.Bytes
		default:
			by[i].strict += a.Bytes
		}
	}
	r.seen = len(all)
	return by
}

// reader runs every way of reading through a node, and returns those with wrong bytes.
type reader func(node int, transport client.Transport) string

// inBothLanguages runs a subtest for the Go client, and one for Python if it is installed.
func (r *orderingRig) inBothLanguages(name string, test func(*testing.T, reader)) {
	t := r.t
	run := func(language string, read func(*testing.T) reader) {
		t.Run(name+"/"+language, func(sub *testing.T) {
			r.t = sub
			defer func() { r.t = t }()
			test(sub, read(sub))
		})
	}
	run("Go", func(*testing.T) reader {
		return func(node int, transport client.Transport) string { return r.wrongInGo(r.goClient(node, transport)) }
	})
	run("Python", func(t *testing.T) reader {
		python := testcluster.Python(t, "botocore")
		return func(node int, transport client.Transport) string { return r.wrongInPython(python, node, transport) }
	})
}

func releaseWithoutClosingRead(t *testing.T) string {
	t.Helper()
	needDevice(t)
	binary := release.MustBinary(t, release.V03)
	return binary
}

// restartAs replaces the binary of a cluster's only node.
func (r *orderingRig) restartAs(binary string) {
	r.t.Helper()
	r.nodes[0].Kill()
	r.nodes[0].Binary = binary
	r.check(r.nodes[0].Start())
	r.check(r.servers.AwaitReady(r.t.Context()))
}

// The release is the control: it shows that the fault bites, and that RC never needed the READ.
func TestLateWritesAreInMemoryAfterAnUpgradeButNotBefore(t *testing.T) {
	old := releaseWithoutClosingRead(t)
	r := newOrderingRig(start(t, 1, envBinary+"="+old))
	r.faults(lateWrites)
	expect := func(t *testing.T, read reader, transport client.Transport, wrong string, relaxed bool) {
		t.Helper()
		r.writes()
		if got := read(0, transport); got != wrong {
			t.Errorf("%s: wrong bytes from %q, expected from %q", transport, got, wrong)
		}
		if w := r.writes()[0]; (w.relaxed > 0) != relaxed || (w.strict > 0) == relaxed {
			t.Errorf("%s: the node wrote %+v, expected relaxed ordering: %t", transport, w, relaxed)
		}
	}
	r.inBothLanguages("release", func(t *testing.T, read reader) {
		expect(t, read, client.TransportDC, everyRead, false)
		expect(t, read, client.TransportRC, "", true)
	})
	r.restartAs(r.bin)
	r.inBothLanguages("upgraded", func(t *testing.T, read reader) {
		expect(t, read, client.TransportDC, "", true)
		expect(t, read, client.TransportRC, "", true)
	})

	strict := r.client(0, func(cfg *client.Config) { cfg.StrictOrdering = true })
	expect(t, func(int, client.Transport) string { return r.wrongInGo(strict) }, client.TransportDC, "", false)

	survivor := r.goClient(0, client.TransportDC)
	read := func(int, client.Transport) string { return r.wrongInGo(survivor) }
	expect(t, read, client.TransportDC, "", true)
	r.faults()
	r.restartAs(old)
	expect(t, read, client.TransportDC, "", false)
}

func TestTheGoClientReplacesAConnectionThatItsNodeHasEnded(t *testing.T) {
	r := newOrderingRig(start(t, 1))
	cl := r.goClient(0, client.TransportRC)
	b := r.buffer(cl, len(r.body))
	get := func() {
		res, err := cl.Get(t.Context(), "bucket", r.key, b, 0, 0)
		r.check(servedAsAsked(cl, res, err))
	}
	get()
	r.restartAs(r.bin)
	r.poll("the node to serve over RDMA", func() error {
		other := r.goClient(0, client.TransportRC)
		res, err := other.Get(t.Context(), "bucket", r.key, r.buffer(other, 1), 0, 1)
		return servedAsAsked(other, res, err)
	})
	r.poll("the client to drop its dead HTTP connection", func() error {
		_, err := cl.Head(t.Context(), "bucket", r.key)
		return err
	})
	get()
}

func TestOnlyNodesWithTheClosingReadPlaceInRelaxedMemory(t *testing.T) {
	binary := releaseWithoutClosingRead(t)
	isOld := func(node int) bool { return node < 2 }
	r := newOrderingRig(startEach(t, 4, func(i int) []string {
		if isOld(i) {
			return []string{"OBJ_S3_RDMA_DIRECT=on", envBinary + "=" + binary}
		}
		return []string{"OBJ_S3_RDMA_DIRECT=on"}
	}))
	data, _ := r.roles(r.key) // in the order of the nodes
	for i := 0; len(data) != 2 || !isOld(data[0]) || isOld(data[1]); i++ {
		r.key = fmt.Sprint("key", i)
		if i == 50 {
			t.Fatal("no object has data shards on nodes of both versions")
		}
		r.put(r.key, r.body)
		data, _ = r.roles(r.key)
	}
	old := data[0]
	current := data[1]
	gateway := 2
	if gateway == current {
		gateway++
	}
	r.faults(lateWrites)

	r.inBothLanguages("placement", func(t *testing.T, read reader) {
		r.poll("direct placement", func() error { // a busy node may leave its shards to the gateway
			wrong, by := read(gateway, client.TransportDC), r.writes()
			if wrong != "" || by[old] != (written{}) || by[current].strict+by[gateway].strict > 0 {
				t.Fatalf("wrong bytes from %q; node %d is old, and the nodes wrote %+v", wrong, old, by)
			}
			if by[current].relaxed == 0 {
				return fmt.Errorf("node %d placed nothing: %+v", current, by)
			}
			return nil
		})
	})

	// The control: without the requirement, the old node places its shard, and the bytes are late.
	b := r.buffer(r.client(gateway, func(cfg *client.Config) { cfg.StrictOrdering = true }), len(r.body))
	r.poll("wrong bytes from the old node", func() error {
		if a, err := r.getVia(t.Context(), gateway, r.key, b, int64(len(r.body)), 0, 0); err != nil || a.status != 200 {
			return errorf("%v, %v", a, err)
		}
		if r.writes()[old].strict == 0 || bytes.Equal(b.Bytes(), r.body) {
			return errors.New("the GET was right")
		}
		return nil
	})

	r.faults()
	both := r.client(gateway, func(cfg *client.Config) { cfg.Endpoint += "," + r.nodes[old].url() })
	r.poll("reads through both versions", func() error {
		if wrong, by := r.wrongInGo(both), r.writes(); wrong != "" || by[0].relaxed+by[1].relaxed > 0 {
			t.Fatalf("wrong bytes from %q, and the nodes wrote %+v", wrong, by)
		}
		if slices.ContainsFunc(both.Nodes(), func(n client.NodeStatus) bool { return n.Requests == n.Failures }) {
			return fmt.Errorf("%+v", both.Nodes())
		}
		return nil
	})
}
