package migrate

import (
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/minio/minio-go/v7"

	"objstore/internal/test/stores"
)

func sendsPart(q *http.Request) bool { return q.Method == http.MethodPut && q.ContentLength >= 5<<20 }

// sendsParts requires a migration to send so many large parts, and to leave no upload open.
func (r *rig) sendsParts(bucket string, want int64) {
	r.Helper()
	var sent atomic.Int64
	p := r.Proxy(r.new, func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		if sendsPart(q) {
			sent.Add(1)
		}
		pass.ServeHTTP(w, q)
	})
	r.migrate(0, "--bucket", bucket, "--endpoint", p.URL)
	left, err := minio.Core{Client: r.new.Client}.ListMultipartUploads(r.Context(), bucket, "", "", "", "", 0)
	r.Check(err)
	if sent.Load() != want || len(left.Uploads) > 0 {
		r.Errorf("sent %d parts, want %d; left %+v", sent.Load(), want, left.Uploads)
	}
	r.same(bucket)
}

func TestPartsWithFastETagsAreSentOnce(t *testing.T) {
	t.Parallel()
	r := &rig{Rig: stores.New(t)}
	_, r.old = r.StartCluster("OBJ_S3_ETAG=fast")
	r.cluster, r.new = r.StartCluster()
	r.Put(r.old, "fast", "")
	r.PutParts(r.old, "fast", "opaque", 5<<20, 5<<20)
	r.sendsParts("fast", 2)

	r.PutParts(r.old, "fast", "opaque-resumed", 5<<20, 5<<20)
	r.killAt(sendsPart, "--concurrency=1")
	r.sendsParts("fast", 1)

	r.PutParts(r.old, "fast", "abandoned", 5<<20, 1)
	r.killAt(sendsPart)
	r.Remove(r.old, "fast/abandoned", "")
	r.sendsParts("fast", 0)
}
