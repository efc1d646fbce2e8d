package s3rdma

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"objstore/client"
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

// restartAs replaces the binary of a cluster's only node.
func (r *orderingRig) restartAs(binary string) {
	r.t.Helper()
	r.nodes[0].Kill()
	r.nodes[0].Binary = binary
	r.check(r.nodes[0].Start())
	r.check(r.servers.AwaitReady(r.t.Context()))
}

func TestLateWritesAreInMemoryWhenAReadReturns(t *testing.T) {
	r := newOrderingRig(start(t, 1))
	r.faults(lateWrites)
	expect := func(t *testing.T, read reader, transport client.Transport, relaxed bool) {
		t.Helper()
		r.writes()
		if wrong := read(0, transport); wrong != "" {
			t.Errorf("%s: wrong bytes from %q", transport, wrong)
		}
		if w := r.writes()[0]; (w.relaxed > 0) != relaxed || (w.strict > 0) == relaxed {
			t.Errorf("%s: the node wrote %+v, expected relaxed ordering: %t", transport, w, relaxed)
		}
	}
	r.inBothLanguages("relaxed", func(t *testing.T, read reader) {
		expect(t, read, client.TransportDC, true)
		expect(t, read, client.TransportRC, true)
	})
	strict := r.client(0, func(cfg *client.Config) { cfg.StrictOrdering = true })
	expect(t, func(int, client.Transport) string { return r.wrongInGo(strict) }, client.TransportDC, false)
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
