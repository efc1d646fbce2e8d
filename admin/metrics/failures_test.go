package metrics

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

func TestOnlyRequestsThatKeepFailingAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, err := New(prometheus.NewRegistry(), false)
		if err != nil {
			t.Fatal(err)
		}
		for i, step := range []struct {
			after      time.Duration
			code, want int
		}{
			{0, 503, 0}, {0, 503, 0}, {0, 503, 0}, // at once
			{time.Minute, 503, 0}, {10 * time.Second, 507, 0}, {0, 501, 0}, {0, 404, 0}, {10 * time.Second, 500, 3},
			{time.Second, 200, 3}, {failureAge, 200, 0},
		} {
			<-time.After(step.after)
			m.S3("GetObject", step.code, 0, 0, 0)
			if m.S3Failing() != step.want {
				t.Errorf("step %d: %d, want %d", i, m.S3Failing(), step.want)
			}
		}
	})
}
