package s3

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"objstore/internal/edge/batchget"
	"objstore/metadata"
)

func TestOneUsersBatchesLeaveMemoryForOthers(t *testing.T) {
	const admitted = 4 // full batches of one user on the smallest node
	s := startTeam(t)
	opened, resume := make(chan struct{}, 1), make(chan struct{})
	s.router.AfterQuery(func(q *metadata.Query) {
		if q.Key == "absent0" {
			opened <- struct{}{}
			<-resume
		}
	})
	full := func(prefix string) batchget.Request {
		keys := make([]string, batchget.MaxEntries)
		for i := range keys {
			keys[i] = prefix + itoa(int64(i))
		}
		return batchOf(keys...)
	}
	var running sync.WaitGroup
	for range admitted {
		running.Go(func() { s.expect(s.root, "(200)", postBatch, s.encode(full("absent"))) })
		<-opened
	}
	running.Go(func() { s.expect(s.root, "(200)", postBatch, s.encode(full("absent"))) }) // it queues
	s.expect(s.user(allowing("s3:*", "*")), "(200)", postBatch, s.encode(full("key")))
	if len(opened) > 0 {
		t.Error("a batch beyond its user's share was looked up")
	}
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
	const half = batchget.MaxRequestBytes * 3 / 4 // takes almost half of the budget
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
	s.expect(s.root, "(200)", postBatch, usual+strings.Repeat(" ", half))
}

func TestAnAuthorizedBatchKeepsNoMemoryForRefusals(t *testing.T) {
	s := startTeam(t)
	s.restart(Config{MemoryBytes: 3 * batchget.MaxEntries * refusalBytes}, func(*Deps) {})
	opened, resume := make(chan struct{}), make(chan struct{})
	s.router.AfterQuery(func(q *metadata.Query) {
		if q.Key == "slow" {
			close(opened)
			<-resume
		}
	})
	padding := strings.Repeat(" ", 100*batchget.MaxEntries)
	var running sync.WaitGroup
	defer running.Wait()
	defer close(resume)
	running.Go(func() { s.expect(s.root, "(200)", postBatch, s.encode(batchOf("slow"))+padding) })
	<-opened
	s.expect(s.root, "(200)", postBatch, s.encode(batchOf("key"))+padding)
}

func TestManyRefusedEntriesNeedMemory(t *testing.T) {
	const admitted = 3
	s := startTeam(t)
	s.restart(Config{MemoryBytes: (admitted + 1) * batchBytes(20<<10, 0, batchget.MaxEntries)}, func(*Deps) {})
	resume := make(chan struct{})
	opened := make(chan struct{})
	s.router.AfterQuery(func(*metadata.Query) {
		opened <- struct{}{}
		<-resume
	})
	who := s.user(allowing("s3:GetObject", "bucket/key"))
	req := batchOf(slices.Repeat([]string{"denied"}, batchget.MaxEntries)...)
	allDenied := s.encode(req)
	req.Entries[0].Key = "key"
	var running sync.WaitGroup
	for range admitted {
		running.Go(func() { s.expect(who, "(200)", postBatch, s.encode(req)) })
		<-opened
	}
	if r := s.expect(who, "SlowDown", postBatch, allDenied, withToken...).rdma(); r.reply != "501" {
		t.Errorf("overload was answered with %+v", r)
	}
	close(resume)
	running.Wait()
}
