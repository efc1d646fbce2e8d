package httpserver

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestWithoutTheAccessLogOnlyAFewFailuresAndSlowRequestsAreLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		log := newFailureLog(slog.New(slog.NewTextHandler(&out, nil)))
		for _, want := range []int{failureBurst, 1} {
			for range 100 {
				log.Info("served")
				log.Warn("slow")
				log.With("op", "PutObject").Error("failed")
			}
			count := func(text string) int { return strings.Count(out.String(), text) }
			if count("\n") != 2*want || count("msg=failed op=PutObject") != want || count("msg=slow") != want {
				t.Errorf("expected %d of each, got:\n%s", want, out.String())
			}
			out.Reset()
			<-time.After(failureEvery + time.Second)
		}
	})
}
