package s3

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/read"
	"objstore/internal/edge/clientwait"
	"objstore/object"
	"objstore/s3/rdma"
)

func TestAGetThatWaitsForTheEngineIsDeclinedBeforeItsClientTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := &request{h: &Handler{now: time.Now}, r: httptest.NewRequest(http.MethodGet, "/bucket/key", nil), start: time.Now()}
		q.pins.Context = q.r.Context()
		q.rdma.guard = clientwait.New(clientwait.Config{Began: q.start})
		err := q.writeRangeInTime(&object.Object{WriteRange: func(ctx context.Context, _ read.Client, _, _ int64) error {
			<-ctx.Done()
			return ctx.Err()
		}}, &memoryMover{}, span{})
		if no := refusalIn(err); !no.Overload || no.Reason != "late" || time.Since(q.start) != 5*time.Second {
			t.Errorf("%v after %v", err, time.Since(q.start))
		}
	})
}

func TestAMalformedTimeoutStoresNothing(t *testing.T) {
	ts, _ := startRDMA(t, rdma.Config{}, &memory{})
	if a := ts.rdmaDo(t, "PUT", "/bucket/key", rdma.HeaderToken, rdmaToken, rdma.HeaderTimeout, "3").rdma(); a.status != 400 || a.reply != "" {
		t.Errorf("%+v, expected 400 without a reply header", a)
	}
	if a := ts.do(t, "GET", "/bucket/key", nil); a.StatusCode != http.StatusNotFound {
		t.Errorf("status %d, expected no object", a.StatusCode)
	}
}
