package httpserver

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestWithoutTheAccessLogOnlyAFewFailuresAreLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		log := newFailureLog(slog.New(slog.NewTextHandler(&out, nil)))
		for _, want := range []int{failureBurst, 1} {
			for range 100 {
				log.Info("served")
				log.With("op", "PutObject").Error("failed")
			}
			if n := strings.Count(out.String(), "\n"); n != want || strings.Count(out.String(), "msg=failed op=PutObject") != want {
				t.Errorf("expected %d failures, got:\n%s", want, out.String())
			}
			out.Reset()
			<-time.After(failureEvery + time.Second)
		}
	})
}
