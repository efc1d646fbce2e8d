package s3

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/batchget"
	"objstore/object"
)

func TestABudgetLimitsEachCallerAndTheirSum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget(100)
		take := func(caller string, bytes int64, want bool) *reservation {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			r, ok := b.reserve(ctx, caller, bytes)
			if ok != want {
				t.Fatalf("%d bytes for %s: got %v", bytes, caller, ok)
			}
			return &r
		}
		first := take("alice", 75, true)
		take("alice", 1, false)
		second := take("bob", 25, true)
		take("bob", 50, false)
		var shrinking sync.WaitGroup
		shrinking.Go(func() {
			synctest.Wait()
			first.shrink(25)
		})
		take("bob", 50, true).release()
		shrinking.Wait()
		first.release()
		second.release()
		if len(b.mu.shares) > 0 || !b.all.TryAcquire(100) {
			t.Errorf("bytes or %d shares remain", len(b.mu.shares))
		}
	})
}

func TestOneUsersBatchesLeaveMemoryForOthers(t *testing.T) {
	const admitted = 3 // full batches of one user on the smallest node
	s := startTeam(t)
	opened, resume := make(chan struct{}), make(chan struct{})
	s.restart(Config{MaxRequests: 16}, func(d *Deps) {
		d.Objects = alteredBatches{s.store, func(b *object.Batch) {
			if b.Results[0].Err != nil {
				opened <- struct{}{}
				<-resume
			}
		}}
	})
	full := func(key string) batchget.Request {
		return batchOf(slices.Repeat([]string{key}, batchget.MaxEntries)...)
	}
	var running sync.WaitGroup
	for range admitted {
		running.Go(func() { s.expect(s.root, "(200)", postBatch, s.encode(full("absent"))) })
		<-opened
	}
	if r := s.expect(s.root, "SlowDown", postBatch, s.encode(full("key")), withToken...).rdma(); r.reply != "501" {
		t.Errorf("overload was answered with %+v", r)
	}
	s.expect(s.user(allowing("s3:*", "*")), "(200)", postBatch, s.encode(full("key")))
	close(resume)
	running.Wait()
	for range admitted + 1 {
		s.batch(s.root, full("key"))
	}
}

// stallBatch announces a body that it never sends, and waits until the server begins to read it.
// The returned function reads the final response.
func (s *teamServer) stallBatch(length int) func() []byte {
	r := s.build(nil, postBatch, "", "Expect", "100-continue")
	signerOf(s.user()).Sign(r, "UNSIGNED-PAYLOAD")
	r.Header.Set("Content-Length", itoa(int64(length)))
	head := bytes.NewBufferString(postBatch + " HTTP/1.1\r\nHost: " + r.Host + "\r\n")
	s.check(nil, r.Header.Write(head))
	conn, err := new(net.Dialer).DialContext(s.t.Context(), "tcp", r.Host)
	s.check(conn, err)
	s.t.Cleanup(func() { conn.Close() })
	s.check(io.WriteString(conn, head.String()+"\r\n"))
	responses := bufio.NewReader(conn)
	next := func() []byte {
		res, err := http.ReadResponse(responses, r)
		s.check(res, err)
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		s.check(body, err)
		return body
	}
	if body := next(); len(body) > 0 {
		s.t.Fatalf("expected 100 Continue, got %s", body)
	}
	return next
}

func TestStalledBatchBodiesDoNotKeepTheirMemory(t *testing.T) {
	const half = minBudgetRequests * batchTextPerRequest / 2
	s := startTeam(t)
	s.restart(Config{MaxRequests: 16}, func(*Deps) {})
	stalled := []func() []byte{s.stallBatch(half), s.stallBatch(half)}
	usual := s.encode(batchOf(slices.Repeat([]string{strings.Repeat("k", 200)}, batchget.MaxEntries)...))
	s.expect(s.root, "(200)", postBatch, usual)
	for _, response := range stalled {
		if got := response(); !bytes.Contains(got, []byte("must arrive within")) {
			t.Errorf("a stalled body got %s", got)
		}
	}
	s.expect(s.root, "(200)", postBatch, usual+strings.Repeat(" ", smallBatchText))
}
