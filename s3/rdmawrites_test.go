package s3

import (
	"testing"

	"objstore/s3/rdma"
)

func (v *memoryMover) WritesEnded() bool {
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	return v.m.closed > 0 && !v.m.fail
}

func TestEveryResponseToAReadSaysWhetherItsWritesHaveEnded(t *testing.T) {
	for _, c := range []struct {
		status  int
		mem     *memory
		cfg     rdma.Config
		headers []string
	}{
		{status: 200, mem: &memory{}},
		{status: 200, mem: &memory{}, cfg: rdma.Config{Off: true, DeclineOK: true}},
		{status: 304, mem: &memory{}, headers: []string{"If-None-Match", "*"}},
		{status: 403, mem: &memory{refuse: &rdma.Refusal{Denied: true}}},
		{status: 416, mem: &memory{}, headers: []string{"Range", "bytes=50-"}},
		{status: 500, mem: &memory{fail: true}},
		{status: 501, mem: &memory{}, cfg: rdma.Config{Off: true}},
		{status: 503, mem: &memory{late: rdma.Late(nil)}},
	} {
		c.mem.b = make([]byte, 4)
		ts, _ := startRDMA(t, c.cfg, c.mem)
		ts.do(t, "PUT", "/bucket/key", []byte("body"))
		want := rdma.WritesEnded
		if c.mem.fail {
			want = rdma.WritesOpen
		}
		a := ts.rdmaDo(t, "GET", "/bucket/key", append(c.headers, rdma.HeaderToken, tokenOf(4))...)
		if got := a.Header.Get(rdma.HeaderWrites); a.StatusCode != c.status || got != want {
			t.Errorf("%d with %q, expected %d with %q", a.StatusCode, got, c.status, want)
		}
	}
}

func TestOnlyASignedPromiseCounts(t *testing.T) {
	mem := &memory{}
	ts, _ := startRDMA(t, rdma.Config{}, mem)
	for _, signed := range [][]string{nil, {"x-objstore-direct-placement"}} {
		r := ts.request(t, "GET", "/bucket/absent", nil, rdma.HeaderToken, tokenOf(4), rdma.HeaderDirectPlacement, "revocable")
		signer().Sign(r, "UNSIGNED-PAYLOAD", signed...)
		a := ts.send(t, r)
		if mem.seen.Promise.Revocable != (signed != nil) || a.Header.Get(rdma.HeaderWrites) != rdma.WritesEnded {
			t.Errorf("signed %q: %+v, and the response %d %v", signed, mem.seen.Promise, a.StatusCode, a.Header)
		}
	}
}
