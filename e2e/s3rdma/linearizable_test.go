package s3rdma

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"objstore/client"
	"objstore/internal/test/patience"
	"objstore/internal/test/testrand"
	"objstore/s3/rdma/mover"
)

// Size of the history: few keys, so that clients of both kinds meet on each.
const (
	mixedKeys    = 3
	mixedRDMA    = 4 // clients, each with a node of its own
	mixedHTTP    = 4
	mixedFor     = 12 * time.Second      // at least: until the history has all that it should prove something about
	mixedPace    = 15 * time.Millisecond // between two operations of one client, at least
	mixedLargest = 600_000               // bytes; stripes of several blocks
	mixedCheck   = patience.Limit        // of porcupine, all keys together
	mixedOpen    = math.MaxInt64         // when an operation of unknown outcome returned: at the end
)

type mixedKind uint8

const (
	mixedGet mixedKind = iota
	mixedPut
	mixedDelete
)

// mixedIn and mixedOut are one operation. id names the body that was put or seen, 0 none.
type mixedIn struct {
	kind mixedKind
	key  int
	id   uint64 // that a put writes
	rdma bool
}

type mixedOut struct{ id uint64 }

// mixedModel is one key: its state is the number of the body that is there.
func mixedModel() porcupine.Model {
	return porcupine.Model{
		Partition: func(h []porcupine.Operation) [][]porcupine.Operation {
			parts := make([][]porcupine.Operation, mixedKeys)
			for _, o := range h {
				k := o.Input.(mixedIn).key
				parts[k] = append(parts[k], o)
			}
			return parts
		},
		Init: func() any { return uint64(0) },
		Step: func(state, in, out any) (bool, any) {
			switch i := in.(mixedIn); i.kind {
			case mixedGet:
				return out.(mixedOut).id == state.(uint64), state
			case mixedPut:
				return true, i.id
			}
			return true, uint64(0)
		},
		DescribeOperation: func(in, out any) string { return fmt.Sprintf("%+v: %+v", in, out) },
	}
}

// mixedBody makes a body of its number over and over, so that parts of two bodies cannot pass for one.
func mixedBody(b []byte, id uint64) {
	var word [8]byte
	binary.LittleEndian.PutUint64(word[:], id)
	for at := 0; at < len(b); at += len(word) {
		copy(b[at:], word[:])
	}
}

// mixedID reads the number of a body of at least 8 bytes, and whether all of it is that body.
func mixedID(b []byte) (uint64, bool) {
	if len(b) < 8 {
		return 0, false
	}
	id := binary.LittleEndian.Uint64(b)
	for at := 8; at < len(b); at++ {
		if b[at] != b[at-8] {
			return id, false
		}
	}
	return id, id != 0
}

// mixedRecorder collects the history, and the ETag and length of each body.
type mixedRecorder struct {
	began time.Time
	mu    sync.Mutex
	ops   []porcupine.Operation
	count map[string]int
	size  map[uint64]int
	etag  map[uint64]string
	rdma  map[uint64]bool // put that way
}

func (r *mixedRecorder) now() int64 { return int64(time.Since(r.began)) }

func (r *mixedRecorder) add(client int, call, ret int64, i mixedIn, o mixedOut, what string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ops = append(r.ops, porcupine.Operation{ClientId: client, Input: i, Call: call, Output: o, Return: ret})
	r.tallyLocked(i.rdma, what)
}

func (r *mixedRecorder) tally(rdma bool, what string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tallyLocked(rdma, what)
}

func (r *mixedRecorder) tallyLocked(rdma bool, what string) {
	way := "HTTP"
	if rdma {
		way = "RDMA"
	}
	r.count[way+" "+what]++
}

// lacks returns what no history should be without.
func (r *mixedRecorder) lacks() (missing []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, way := range []string{"RDMA ", "HTTP "} {
		for _, what := range []string{"put", "get", "get of what came the other way", "get of nothing", "delete"} {
			if r.count[way+what] == 0 {
				missing = append(missing, way+what)
			}
		}
	}
	return missing
}

// mixedClient is one sequential client.
type mixedClient struct {
	t    *testing.T
	id   int
	rdma bool
	cl   *client.Client
	b    *client.Buffer
	rng  *rand.Rand
	rec  *mixedRecorder
	n    uint64
}

func (m *mixedClient) run(ctx context.Context) {
	tick := time.NewTicker(mixedPace)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C: // what has begun is finished, so that its outcome is known
		}
		i := mixedIn{key: m.rng.IntN(mixedKeys), rdma: m.rdma}
		switch p := m.rng.IntN(10); {
		case p < 5:
			m.get(i)
		case p < 9:
			m.put(i)
		default:
			m.remove(i)
		}
	}
}

func mixedKey(k int) string { return fmt.Sprintf("key-%d", k) }

func (m *mixedClient) put(i mixedIn) {
	m.n++
	i.kind, i.id = mixedPut, uint64(m.id+1)<<32|m.n
	n := 8 + m.rng.IntN(500) // in its metadata row
	if m.rng.IntN(2) == 0 {
		n = 9000 + m.rng.IntN(mixedLargest-9000)
	}
	mixedBody(m.b.Bytes()[:n], i.id)
	m.rec.mu.Lock()
	m.rec.size[i.id], m.rec.rdma[i.id] = n, m.rdma
	m.rec.mu.Unlock()
	call := m.rec.now()
	res, err := m.cl.Put(context.Background(), "bucket", mixedKey(i.key), m.b, n)
	ret := m.rec.now()
	if err != nil {
		m.rec.add(m.id, call, mixedOpen, i, mixedOut{}, "put unknown")
		return
	}
	if !m.asAsked(res) {
		m.t.Errorf("PUT went over RDMA: %v, expected %v (declined: %q)", res.RDMA, m.rdma, res.Declined)
	}
	m.rec.add(m.id, call, ret, i, mixedOut{}, "put")
	m.sawETag(i.id, res.ETag)
}

// asAsked says whether a body went the way that it should. A node that is busy may decline, and says so.
func (m *mixedClient) asAsked(res client.Result) bool {
	return res.RDMA == m.rdma || slices.Contains([]string{mover.ReasonBusy, mover.ReasonStaging, mover.ReasonLate}, res.Declined)
}

// sawETag holds every sight of a body to one ETag.
func (m *mixedClient) sawETag(id uint64, etag string) {
	m.rec.mu.Lock()
	defer m.rec.mu.Unlock()
	if was, ok := m.rec.etag[id]; ok && was != etag {
		m.t.Errorf("body %x has the ETags %s and %s", id, was, etag)
	}
	m.rec.etag[id] = etag
}

func (m *mixedClient) get(i mixedIn) {
	clear(m.b.Bytes())
	call := m.rec.now()
	res, err := m.cl.Get(context.Background(), "bucket", mixedKey(i.key), m.b, 0, 0)
	ret := m.rec.now()
	var answer *client.Error
	switch {
	case errors.As(err, &answer) && answer.Status == 404:
		m.rec.add(m.id, call, ret, i, mixedOut{}, "get of nothing")
		return
	case err != nil:
		m.rec.tally(m.rdma, "get without an answer")
		return
	}
	id, whole := mixedID(m.b.Bytes()[:res.Bytes])
	m.rec.mu.Lock()
	size, put := m.rec.size[id], m.rec.rdma[id]
	m.rec.mu.Unlock()
	if !whole || int64(size) != res.Bytes || !m.asAsked(res) {
		m.t.Errorf("GET %s: %d bytes of body %x, whole: %v, expected %d; over RDMA: %v, expected %v", mixedKey(i.key), res.Bytes, id, whole, size, res.RDMA, m.rdma)
		return
	}
	m.sawETag(id, res.ETag)
	what := "get"
	if put != m.rdma {
		what = "get of what came the other way"
	}
	m.rec.add(m.id, call, ret, i, mixedOut{id}, what)
}

func (m *mixedClient) remove(i mixedIn) {
	i.kind = mixedDelete
	call := m.rec.now()
	err := m.cl.Delete(context.Background(), "bucket", mixedKey(i.key))
	ret := m.rec.now()
	if err != nil {
		m.rec.add(m.id, call, mixedOpen, i, mixedOut{}, "delete unknown")
		return
	}
	m.rec.add(m.id, call, ret, i, mixedOut{}, "delete")
}

// TestClientsOfBothKindsSeeOneHistory runs clients over RDMA and over plain HTTP on the same keys through all nodes,
// while transfers are delayed and then fail, and checks that what they saw is linearizable.
func TestClientsOfBothKindsSeeOneHistory(t *testing.T) {
	s := testrand.Stream(t)
	c := start(t, 4, "OBJ_GET_CACHE_BYTES=auto")
	c.bucket(c.client(0, nil), "bucket")
	rec := &mixedRecorder{began: time.Now(), count: map[string]int{}, size: map[uint64]int{}, etag: map[uint64]string{}, rdma: map[uint64]bool{}}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var wg sync.WaitGroup
	for id := range mixedRDMA + mixedHTTP {
		over := id < mixedRDMA
		cl := c.client(id%4, func(cfg *client.Config) { cfg.HTTPOnly = !over })
		m := &mixedClient{t: t, id: id, rdma: over, cl: cl, b: c.buffer(cl, mixedLargest), rng: rand.New(rand.NewPCG(s.Uint64(), s.Uint64())), rec: rec}
		wg.Go(func() { m.run(ctx) })
	}
	const retryExceeded = 12 // IBV_WC_RETRY_EXC_ERR
	// PUTs and GETs both have READs. A port probe has none, and its failure would move a client to HTTP.
	for _, faults := range [][]string{{}, {"delay any 20 -1"}, {"delay write 5 -1", fmt.Sprintf("error read %d 3", retryExceeded)}, {}} {
		c.faults(faults...)
		timer := time.NewTimer(mixedFor / 4)
		<-timer.C
	}
	for deadline := time.Now().Add(patience.Limit); len(rec.lacks()) > 0 && time.Now().Before(deadline); {
		time.Sleep(100 * time.Millisecond)
	}
	cancel()
	wg.Wait()
	for _, what := range slices.Sorted(maps.Keys(rec.count)) {
		t.Logf("%6d × %s", rec.count[what], what)
	}
	for _, what := range rec.lacks() {
		t.Errorf("the history has no %q: it proves little", what)
	}
	if rec.count["RDMA put unknown"]+rec.count["RDMA get without an answer"] == 0 {
		t.Error("no transfer failed: the faults did nothing")
	}
	began := time.Now()
	result, info := porcupine.CheckOperationsVerbose(mixedModel(), rec.ops, mixedCheck)
	t.Logf("%d operations: %s after %s", len(rec.ops), result, time.Since(began).Round(time.Millisecond))
	if result != porcupine.Ok {
		t.Errorf("the history is %s", result)
		if err := porcupine.VisualizePath(mixedModel(), info, filepath.Join(os.TempDir(), "objstore-mixed-history.html")); err != nil {
			t.Error(err)
		}
	}
	c.idle()
}

// A check that cannot fail shows nothing.
func TestTheMixedCheckSeesWhatIsWrong(t *testing.T) {
	op := func(call, ret int64, kind mixedKind, put, saw uint64) porcupine.Operation {
		return porcupine.Operation{Input: mixedIn{kind: kind, id: put}, Output: mixedOut{saw}, Call: call, Return: ret}
	}
	for _, c := range []struct {
		name string
		ops  []porcupine.Operation
		want bool
	}{
		{"a read of what was written", []porcupine.Operation{op(1, 2, mixedPut, 1, 0), op(3, 4, mixedGet, 0, 1)}, true},
		{"a stale read", []porcupine.Operation{op(1, 2, mixedPut, 1, 0), op(3, 4, mixedPut, 2, 0), op(5, 6, mixedGet, 0, 1)}, false},
		{"a lost write", []porcupine.Operation{op(1, 2, mixedPut, 1, 0), op(3, 4, mixedGet, 0, 0)}, false},
		{"a deleted body that comes back", []porcupine.Operation{op(1, 2, mixedPut, 1, 0), op(3, 4, mixedDelete, 0, 0), op(5, 6, mixedGet, 0, 1)}, false},
		{"a failed put that shows late", []porcupine.Operation{op(1, mixedOpen, mixedPut, 1, 0), op(3, 4, mixedGet, 0, 0), op(5, 6, mixedGet, 0, 1)}, true},
		{"a failed put that shows twice", []porcupine.Operation{op(1, mixedOpen, mixedPut, 1, 0), op(3, 4, mixedGet, 0, 1), op(5, 6, mixedPut, 2, 0), op(7, 8, mixedGet, 0, 1)}, false},
	} {
		if got := porcupine.CheckOperations(mixedModel(), c.ops); got != c.want {
			t.Errorf("%s: linearizable %v, expected %v", c.name, got, c.want)
		}
	}
	b := make([]byte, 100)
	mixedBody(b, 1<<32|5)
	if id, whole := mixedID(b); id != 1<<32|5 || !whole {
		t.Errorf("a whole body is %x, %v", id, whole)
	}
	mixedBody(b[48:], 1<<32|6)
	if _, whole := mixedID(b); whole {
		t.Error("parts of two bodies pass for one")
	}
}
