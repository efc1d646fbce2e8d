package limits

import (
	"fmt"
	"net/http"
	"testing"

	"objstore/internal/test/testcluster"
)

// The requests queue for at most 25 s, so this needs a machine that is not overloaded.
func TestALoneUsersBurstSucceedsWithoutRetries(t *testing.T) {
	testcluster.Soak(t)
	n := startNode(t, "OBJ_MEMORY_LIMIT_BYTES=auto") // for more than 2,048 connections
	bucket, who := n.emptyBucket(t, "bucket"), n.addUser(t, "user", "s3-admin")
	for _, size := range []int{4 << 10, 20 << 10} {
		for _, r := range []request{{method: http.MethodPut, body: make([]byte, size)}, {method: http.MethodGet}} {
			requests := make([]*http.Request, 2000)
			for i := range requests {
				r.path = fmt.Sprint(bucket, "/", i)
				requests[i] = n.signed(r)(who)
			}
			counts := map[int]int{}
			for _, status := range flood(t, requests) {
				counts[status]++
			}
			if counts[http.StatusOK] != len(requests) {
				t.Errorf("%s of %d bytes: answers by status: %v", r.method, size, counts)
			}
			n.checkPeak(t)
		}
	}
}
