package gossip

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/test/testwait"
)

type probeLog struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *probeLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

func (l *probeLog) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.buf.String(), text)
}

func TestPortProbesAreAnsweredAndNotTakenForStrangers(t *testing.T) {
	var log probeLog
	var refused atomic.Int32
	cluster := ident.New()
	seedsA := &seeds{}
	seedsB := &seeds{} // the two never join
	cfg := config(2, cluster, 1, seedsB)
	cfg.Refused = func() { refused.Add(1) }
	cfg.Log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	a, b := start(t, config(1, cluster, 1, seedsA), seedsA), start(t, cfg, seedsB)
	addr := b.Addr()

	const streams = 5
	for range streams {
		if err := a.PingTCP(t.Context(), 2, addr); err != nil {
			t.Fatal(err)
		}
	}
	testwait.Until(t, "the streams are accepted", func() bool { return log.count("Stream connection") >= streams })
	testwait.Until(t, "a UDP ping is answered", func() bool { return a.PingUDP(t.Context(), 2, addr) == nil })
	if refused.Load() > 0 || log.count("level=WARN") > 0 {
		t.Errorf("the probes caused %d refusals and %d warnings", refused.Load(), log.count("level=WARN"))
	}

	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	if a.PingUDP(t.Context(), 2, addr) == nil {
		t.Error("a stopped member answered")
	}
}
