package nodereport

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
)

const (
	firstLines   = 64 // the start of the process explains most problems, so later messages never replace it
	latestLines  = 448
	maxLineBytes = 1 << 10
)

// Log holds the first and the latest messages of the RDMA components, which know no object names. Do not give it to
// other components: their errors can quote keys. The zero value is ready to use.
type Log struct {
	mu struct {
		sync.Mutex
		first, latest []string
		dropped       int
	}
}

// Tee returns a logger that writes to next, and also records every message, whatever next's level is.
func (l *Log) Tee(next *slog.Logger) *slog.Logger {
	recorder := slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelDebug, ReplaceAttr: allowedAttr})
	return slog.New(slog.NewMultiHandler(next.Handler(), recorder))
}

// allowedAttr drops every attribute that is not known to be free of credentials.
func allowedAttr(_ []string, a slog.Attr) slog.Attr {
	switch a.Key {
	case slog.TimeKey, slog.LevelKey, slog.MessageKey, "error", "err", "reason", "cause", "hint", "duration", "fallback",
		"rail", "port", "peer", "gateway", "transport", "up", "client", "remote", "memory",
		"address", "interface", "rdma_mtu", "firmware", "initiators", "soft", "traffic_class", "service_level":
		return a
	}
	return slog.Attr{}
}

// Write records one message.
func (l *Log) Write(message []byte) (int, error) {
	line := strings.TrimSpace(string(message[:min(len(message), maxLineBytes)]))
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.mu.first) < firstLines {
		l.mu.first = append(l.mu.first, line)
		return len(message), nil
	}
	if len(l.mu.latest) == latestLines {
		l.mu.latest = l.mu.latest[1:]
		l.mu.dropped++
	}
	l.mu.latest = append(l.mu.latest, line)
	return len(message), nil
}

// Lines returns the messages, oldest first.
func (l *Log) Lines() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var gap []string
	if l.mu.dropped > 0 {
		gap = []string{fmt.Sprintf("(%d messages left out)", l.mu.dropped)}
	}
	return slices.Concat(l.mu.first, gap, l.mu.latest)
}
