package httpserver

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/admin/metrics"
	"objstore/internal/test/must"
)

func TestClientFaultsNeitherStartNorHideNorProlongARunOfFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, err := metrics.New(prometheus.NewRegistry(), false)
		must.Succeed(t, err)
		for i, step := range []struct {
			own          bool
			node, client int
		}{{false, 0, 6}, {true, 6, 12}, {false, 0, 18}} {
			for range 6 {
				<-time.After(time.Second)
				s3Metrics{m}.ObserveClientFault("GetObject", http.StatusInternalServerError, 0, 0, 0)
				if step.own {
					s3Metrics{m}.ObserveRequest("GetObject", http.StatusInternalServerError, "InternalError", 0, 0, 0)
				}
			}
			if m.S3Failing() != step.node || m.S3ClientFaults() != step.client {
				t.Errorf("step %d: %d failures of the node and %d of clients", i, m.S3Failing(), m.S3ClientFaults())
			}
		}
	})
}
