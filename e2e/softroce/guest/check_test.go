package guest

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"objstore/internal/test/testclient"
)

func TestABodyIsToldFromEveryOther(t *testing.T) {
	n := newNoise(7)
	const size = 3*chunkSize + 17
	b := body{n, 5, size}
	whole, err := io.ReadAll(b.reader(0, size))
	if err != nil || len(whole) != size {
		t.Fatalf("read %d bytes and %v, expected %d", len(whole), err, size)
	}
	if err := b.check(bytes.NewReader(whole), 0, size); err != nil {
		t.Errorf("itself: %v", err)
	}
	for _, r := range [][2]int64{{0, 1}, {1, headSize}, {chunkSize - 1, 2}, {size - 1, 1}} {
		if err := b.check(bytes.NewReader(whole[r[0]:r[0]+r[1]]), r[0], r[1]); err != nil {
			t.Errorf("%d bytes from %d: %v", r[1], r[0], err)
		}
	}
	wrong := func(name string, of body, data []byte) {
		if err := of.check(bytes.NewReader(data), 0, of.size); !errors.As(err, new(*wrongError)) {
			t.Errorf("%s: read %v, expected that it is wrong", name, err)
		}
	}
	for _, at := range []int{0, headSize, chunkSize, size - 1} {
		flipped := bytes.Clone(whole)
		flipped[at] ^= 1
		wrong("a flipped bit", b, flipped)
	}
	wrong("another id", body{n, 6, size}, whole)
	wrong("one byte too many", b, append(bytes.Clone(whole), 0))
	if err := b.check(bytes.NewReader(whole[:size-1]), 0, size); err == nil || errors.As(err, new(*wrongError)) {
		t.Errorf("cut short: read %v, expected an error that says so, and is not called wrong", err)
	}
}

func TestMetricsAreAddedUpByLabel(t *testing.T) {
	parsed, err := testclient.ParseMetrics(`# HELP objstore_shard_bytes_total Bytes.
# TYPE objstore_shard_bytes_total counter
objstore_shard_bytes_total{op="get",transport="rdma"} 5
objstore_shard_bytes_total{op="put",transport="rdma"} 1.048576e+06
objstore_shard_bytes_total{op="put",transport="tcp"} 3
objstore_shard_fallback_total{reason="transport"} 2
objstore_shard_fallback_total{reason="circuit_open"} 0
objstore_shard_buffer_in_use_bytes{pool="object"} 7
objstore_shard_buffer_in_use_bytes{pool="repair"} 1
`)
	if err != nil {
		t.Fatal(err)
	}
	s := samples(parsed)
	if got := s.carried("rdma", "put"); got != 1<<20 {
		t.Errorf("read %d, expected %d", got, 1<<20)
	}
	if got := s.sum("objstore_shard_buffer_in_use_bytes"); got != 8 {
		t.Errorf("read %v, expected 8", got)
	}
	if f := s.fallbacks(); len(f) != 1 || f[`reason="transport"`] != 2 {
		t.Errorf("read %v, expected two for one reason", f)
	}
	if leftOver(s) != nil || leftOver(samples{`objstore_rdma_inflight_bytes{rail="a"}`: 1}) == nil {
		t.Error("what is left is not told from nothing")
	}
	const tcp = `objstore_shard_bytes_total{op="put",transport="tcp"}`
	if got := grown([]samples{{tcp: 5}, {tcp: 7}}, []samples{{tcp: 6}, {tcp: 2}}).carried("tcp", "put"); got != 3 {
		t.Errorf("of two nodes, one of which began again: read %d, expected 1 and 2", got)
	}
	later := samples{tcp: 1}.minus(s)
	if got := later.carried("tcp", "put"); got != 1 {
		t.Errorf("after a start at 0: read %d, expected 1", got)
	}
}

func TestAPutsShareFollowsItsShardsLength(t *testing.T) {
	n := newNoise(7)
	for _, c := range []struct {
		size, part int64
		local      int64
		remote     int64
		large      bool
	}{
		{size: inlineSize}, // in its metadata row
		{size: 2*mib - 8*kib, local: mib - 4*kib, remote: 3 * (mib - 4*kib)},
		{size: 2 * mib, local: mib, remote: 3 * mib, large: true},
		{size: 10 * mib, part: 5 * mib, local: 5 * mib, remote: 15 * mib, large: true},
	} {
		o := object{body: body{n, 1, c.size}, partSize: c.part}
		local, tcp, byRDMA := o.share()
		wantTCP, wantRDMA := c.remote, int64(0)
		if c.large && rdma() {
			wantTCP, wantRDMA = 0, c.remote
		}
		if local != c.local || tcp != wantTCP || byRDMA != wantRDMA {
			t.Errorf("%d bytes in parts of %d: read %d, %d and %d, expected %d, %d and %d", c.size, c.part, local, tcp, byRDMA, c.local, wantTCP, wantRDMA)
		}
	}
}

func TestWhatAProcessMayLockIsRead(t *testing.T) {
	const text = "Name:\tobjstore\nVmLck:\t       0 kB\nVmPin:\t  114688 kB\nCapPrm:\t000001ffffffbfff\nCapEff:\t000001ffff%sfff\nCapBnd:\t000001ffffffffff\n" +
		"Limit                     Soft Limit           Hard Limit           Units     \nMax locked memory         134217728            134217728            bytes     \n"
	for caps, may := range map[string]bool{"ffb": false, "fff": true} {
		l, err := parseLock(strings.Replace(text, "%s", caps, 1))
		if want := (lock{may, 128 * mib, 112 * mib}); err != nil || l != want {
			t.Errorf("of %s: read %+v and %v, expected %+v", caps, l, err, want)
		}
	}
	if _, err := parseLock(strings.Replace(text, "134217728  ", "unlimited  ", 1)); err == nil {
		t.Error("no limit is taken for one")
	}
}

// TestAnObjectThatStaysCutIsNoAnswer: what a slow machine cut short once is asked for again; an object of which a part
// cannot be read is found however often it is asked for.
func TestAnObjectThatStaysCutIsNoAnswer(t *testing.T) {
	b := body{newNoise(7), 5, 2*chunkSize + 1}
	var asked, cut atomic.Int64 // how many of the answers are cut short
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", strconv.FormatInt(b.size, 10))
		length := b.size
		if asked.Add(1) <= cut.Load() {
			length = chunkSize
		}
		io.Copy(w, b.reader(0, length))
	}))
	defer srv.Close()
	l := &load{cl: newClient()}
	defer l.cl.http.CloseIdleConnections()
	o := object{key: "key", body: b}
	cut.Store(2)
	if err := l.settle(time.Minute, &node{s3: srv.URL}, o); err != nil || asked.Load() != 3 || l.again.Load() != 2 {
		t.Errorf("cut short twice: read %v after %d answers, %d of them no answer, expected the third to be right", err, asked.Load(), l.again.Load())
	}
	cut.Store(1 << 30)
	if err := l.settle(time.Second, &node{s3: srv.URL}, o); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("cut short for ever: read %v, expected that it ended too early", err)
	}
}
