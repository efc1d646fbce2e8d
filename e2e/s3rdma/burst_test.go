package s3rdma

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/cespare/xxhash/v2"

	"objstore/client"
	"objstore/internal/edge/sigv4"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
)

// The requests are those of an unmodified third-party client: no timeout header, no retry, no fallback.
//
//test:alone
func TestBurstsAndHugeBodiesAreServedWithDefaultSettings(t *testing.T) {
	each, huge := testcluster.SoakSize(2<<20, 16<<20), testcluster.SoakSize(300<<20, 3<<30)
	for _, tc := range []struct{ count, size int }{{256, each}, {1, huge}} {
		t.Run(fmt.Sprintf("%d of %d MiB", tc.count, tc.size>>20), func(t *testing.T) {
			r, c := testrand.Stream(t), start(t, 4)
			cl := c.client(0, nil)
			c.bucket(cl, "bucket")
			buffers, sums := make([]*client.Buffer, tc.count), make([]uint64, tc.count)
			for i := range buffers {
				buffers[i] = c.buffer(cl, tc.size)
				_, _ = r.Read(buffers[i].Bytes()) // ChaCha8 never fails
				sums[i] = xxhash.Sum64(buffers[i].Bytes())
			}
			c.moveAllAtOnce(http.MethodPut, buffers)
			for _, b := range buffers {
				clear(b.Bytes())
			}
			c.moveAllAtOnce(http.MethodGet, buffers)
			for i, b := range buffers {
				if xxhash.Sum64(b.Bytes()) != sums[i] {
					t.Errorf("object %d came back with other bytes", i)
				}
			}
		})
	}
}

// moveAllAtOnce sends one request for each buffer to the first node, and expects RDMA to carry every body.
func (c *cluster) moveAllAtOnce(method string, buffers []*client.Buffer) {
	answers, errs := make([]answer, len(buffers)), make([]error, len(buffers))
	var wg sync.WaitGroup
	for i, b := range buffers {
		token := c.token(b, 0, len(b.Bytes()))
		wg.Go(func() {
			answers[i], errs[i] = c.raw(c.t.Context(), 0, clientAddr, method, fmt.Sprint("/bucket/", i), "", sigv4.UnsignedPayload, "x-amz-rdma-token", token)
		})
	}
	wg.Wait()
	slowest := answers[0].took.Wall
	for i, a := range answers {
		if errs[i] != nil || a.status != http.StatusOK || a.bytes() != len(buffers[i].Bytes()) {
			c.t.Fatalf("%s %d: %v, %v", method, i, a, errs[i])
		}
		slowest = max(slowest, a.took.Wall)
	}
	c.t.Logf("%d %ss served, the last after %v", len(buffers), method, slowest)
}

func TestAFullQueueAnswersSlowDownAndLeavesRoomForHTTP(t *testing.T) {
	const limit = 4 // one user's three quarters of the queue, which is three quarters of OBJ_MAX_REQUESTS
	c := start(t, 1, "OBJ_MAX_REQUESTS=8", "OBJ_S3_RDMA_DECLINE=ok")
	cl := c.client(0, nil)
	c.bucket(cl, "bucket")
	token := c.token(c.buffer(cl, 100), 0, 100)
	c.faults("pause any 0 -1")
	answers := make(chan answer, limit+1)
	for range limit + 1 {
		go func() {
			a, _ := c.raw(t.Context(), 0, clientAddr, http.MethodPut, "/bucket/key", "", sigv4.UnsignedPayload, "x-amz-rdma-token", token)
			answers <- a // status 0 after an error
		}()
	}
	a := <-answers
	if a.status != 503 || a.reply != "501" || a.header.Get("Retry-After") == "" || !strings.Contains(string(a.body), "<Code>SlowDown</Code>") ||
		!strings.Contains(string(a.body), "<Reason>queue</Reason>") {
		t.Errorf("past the limit: %v", a)
	}
	c.put("http", []byte("body"))
	c.faults()
	for range limit {
		if a := <-answers; a.status != 200 || a.reply != "200" {
			t.Errorf("within the limit: %v", a)
		}
	}
	if a := c.do(http.MethodPut, "/bucket/key", token); a.reply != "200" {
		t.Errorf("after the burst: %v", a)
	}
}
