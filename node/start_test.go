package node

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestASlowStartSaysWhatItWaitsFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		p := &process{cfg: Config{Log: slog.New(slog.NewTextHandler(&log, nil))}}
		_, err := step(p, "metadata", func() (int, error) { time.Sleep(2*slowStep + slowStep/2); return 0, nil })
		if got := log.String(); err != nil || strings.Count(got, "\n") != 2 || !strings.Contains(got, "step=metadata for=10s") {
			t.Errorf("%v; logged:\n%s", err, got)
		}
	})
}
