package s3rdma

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"objstore/client"
	"objstore/internal/base/machine"
	"objstore/internal/config"
	"objstore/internal/test/testrand"
	"objstore/internal/verbs/double"
)

// batchRig reads batches from node 0 into a buffer that is filled with a canary before each.
type batchRig struct {
	*cluster
	objects map[string][]byte
	reader  *client.Client
	into    *client.Buffer
	canary  []byte
}

// batchRigs stores objects of all kinds, and returns a rig for DC and one for RC.
func (c *cluster) batchRigs() (overDC, overRC *batchRig) {
	r, objects := testrand.Stream(c.t), map[string][]byte{}
	for key, size := range map[string]int{"empty": 0, "inline": 4001, "sharded": 112 << 10, "large": 2<<20 + 3} {
		objects[key] = random(r, size)
		c.put(key, objects[key])
	}
	canary := random(r, 8<<20)
	rig := func(transport client.Transport) *batchRig {
		reader := c.client(0, func(cfg *client.Config) { cfg.Transport = transport })
		return &batchRig{c, objects, c.probed(reader), c.buffer(reader, len(canary)), canary}
	}
	return rig(client.TransportDC), rig(client.TransportRC)
}

func (r *batchRig) read(entries ...client.BatchEntry) ([]client.BatchResult, client.Result, error) {
	copy(r.into.Bytes(), r.canary)
	return r.reader.GetBatch(r.t.Context(), "bucket", entries, r.into)
}

// mixedEntries returns a full batch. Its small ranges lie in random order, with gaps between them.
func (r *batchRig) mixedEntries() []client.BatchEntry {
	const ranges, stride = 1000, 1001
	rng := rand.New(testrand.Stream(r.t))
	var entries []client.BatchEntry
	for i, place := range rng.Perm(ranges) {
		e := client.BatchEntry{Key: "inline", Offset: rng.Int64N(3000), Length: 1 + rng.Int64N(stride), At: new(place * stride)}
		if i%50 == 0 {
			e.Key = "sharded"
		}
		entries = append(entries, e)
	}
	entries = append(entries, client.BatchEntry{Key: "large", At: new(ranges * stride)})
	for i := range client.MaxBatch - len(entries) - 1 {
		entries = append(entries, client.BatchEntry{Key: []string{"sharded", "absent", "inline", "empty"}[i%4]})
	}
	return append(entries, client.BatchEntry{Key: "large", At: new(len(r.canary) - len(r.objects["large"]))})
}

// expectServed requires every body at its destination, and the canary everywhere else.
func (r *batchRig) expectServed(entries ...client.BatchEntry) {
	r.t.Helper()
	results, transfer, err := r.read(entries...)
	r.check(err)
	want := bytes.Clone(r.canary)
	end := 0
	total := 0
	for i, e := range entries {
		body, exists := r.objects[e.Key]
		if exists != (results[i].Err == nil) {
			r.t.Fatalf("entry %d, %s: %+v", i, e.Key, results[i])
		} else if !exists {
			continue
		}
		body = body[e.Offset:]
		if e.Length > 0 {
			body = body[:e.Length]
		}
		at := (end + 63) / 64 * 64
		if e.At != nil {
			at = *e.At
		}
		end, total = at+copy(want[at:], body), total+len(body)
	}
	if !transfer.RDMA || transfer.Bytes != int64(total) || !bytes.Equal(r.into.Bytes(), want) {
		r.t.Errorf("%v: %+v for %d bytes, or the buffer is wrong", r.reader.Transport(), transfer, total)
	}
}

// expectNoAccess requires that the device executes nothing during send, and that the canary survives.
func (r *batchRig) expectNoAccess(send func()) {
	r.t.Helper()
	copy(r.into.Bytes(), r.canary)
	before, err := double.Accesses(r.fabric)
	r.check(err)
	send()
	after, err := double.Accesses(r.fabric)
	r.check(err)
	if len(after) != len(before) || !bytes.Equal(r.into.Bytes(), r.canary) {
		r.t.Errorf("%d work requests ran, or the buffer changed", len(after)-len(before))
	}
}

// expectRaw sends a batch with a DC token for the buffer's first size bytes.
func (r *batchRig) expectRaw(status int, from string, size int, body string) {
	r.t.Helper()
	hash := fmt.Sprintf("%x", sha256.Sum256([]byte(body)))
	a, err := r.rawBody(r.t.Context(), 0, from, "POST", "/bucket", "objstore-batch=", hash, []byte(body),
		"x-amz-rdma-token", r.token(r.into, 0, size))
	if err != nil || a.status != status {
		r.t.Errorf("%s: %v, %v, expected %d", body, a, err, status)
	}
}

// expectClean requires that all staging memory is free, and that no queue was overrun.
func (r *batchRig) expectClean() {
	r.t.Helper()
	if free, all := r.metric(0, "objstore_s3_rdma_staging_free_bytes"), r.metric(0, "objstore_s3_rdma_staging_bytes"); free != all {
		r.t.Errorf("%v of %v bytes of staging memory are free", free, all)
	}
	if violations, err := double.Violations(r.fabric); err != nil || len(violations) > 0 {
		r.t.Errorf("the device reports %v, %v", violations, err)
	}
}

func TestBadBatchDestinationsAreRefusedBeforeAnyWrite(t *testing.T) {
	c := start(t, 1, "OBJ_S3_RDMA_DIRECT=on")
	c.bucket(c.client(0, nil), "bucket")
	overDC, overRC := c.batchRigs()
	overDC.expectNoAccess(func() {
		const body = `{"capacity":1000000,"entries":[{"key":"inline"}]}`
		overDC.expectRaw(400, clientAddr, 4000, body)
		overDC.expectRaw(403, mismatched, 4001, body)
	})
	for _, r := range []*batchRig{overDC, overRC} {
		entries := r.mixedEntries()
		last := &entries[len(entries)-1]
		for at, want := range map[int]string{3 << 20: "overlaps", *last.At + 1: "does not fit", math.MaxInt: "beyond any buffer"} {
			last.At = &at
			r.expectNoAccess(func() {
				_, _, err := r.read(entries...)
				if e, ok := errors.AsType[*client.Error](err); !ok || e.Status != 400 || !strings.Contains(e.Message, want) {
					t.Errorf("%v, at %d: %v, expected 400 with %q", r.reader.Transport(), at, err, want)
				}
			})
		}
		r.expectNoAccess(func() { r.expectServed(client.BatchEntry{Key: "absent"}, client.BatchEntry{Key: "empty"}) })
	}
	overDC.expectServed(overDC.mixedEntries()...)
	overRC.expectServed(overRC.mixedEntries()...)
	c.poll("the entries to be counted", func() error {
		if n := c.metric(0, "objstore_s3_batch_entries_total"); n != 2*(2+client.MaxBatch) {
			return errorf("%v entries", n)
		}
		return nil
	})
	overDC.expectClean()
}

func TestABatchWhoseWritesFailIsNeverASuccess(t *testing.T) {
	c := start(t, 1)
	c.bucket(c.client(0, nil), "bucket")
	overDC, overRC := c.batchRigs()
	entries := overDC.mixedEntries()

	c.faults("lose write 0 -1") // only the read-back notices
	_, _, err := overDC.read(entries...)
	expectFailure(t, err, "mtu", "active_mtu")

	for _, r := range []*batchRig{overDC, overRC} {
		c.faults("delay write 20 -1")
		const written = `objstore_s3_rdma_bytes_total{direction="get"}`
		before, failed := c.metric(0, written), make(chan error, 1)
		go func() {
			_, _, err := r.read(entries...)
			failed <- err
		}()
		c.poll("the first bodies to arrive", func() error {
			if c.metric(0, written) == before {
				return errors.New("nothing was written")
			}
			return nil
		})
		c.faults("error write 11 1") // IBV_WC_REM_OP_ERR, after which the client does not ask this node again
		expectFailure(t, <-failed, "other", "")
		r.expectClean()
		c.faults()
		r.expectServed(entries...)
	}
}

func TestBatchesAreServedFromRegisteredBuffersAndWithANodeDown(t *testing.T) {
	c := startRails(t, "mlx5_0@10.77.0.N", 1, "OBJ_S3_RDMA=on")
	overDC, overRC := c.batchRigs()
	entries := overDC.mixedEntries()
	for _, r := range []*batchRig{overDC, overRC} {
		before := c.metric(0, unstagedBytes)
		r.expectServed(entries...)
		if c.metric(0, unstagedBytes) == before && machine.MemlockBytes() == config.Unlimited {
			t.Errorf("%v: every byte was staged", r.reader.Transport())
		}
	}
	c.nodes[3].Kill()
	c.poll("the metadata to have a leader", func() error {
		_, _, err := overDC.read(entries[0])
		return err
	})
	overDC.expectServed(entries...)
	overRC.expectServed(entries...)
	overDC.expectClean()
}
