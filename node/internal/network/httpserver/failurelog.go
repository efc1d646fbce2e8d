package httpserver

import (
	"context"
	"log/slog"
	"time"

	"golang.org/x/time/rate"
)

const (
	failureBurst = 10               // lines
	failureEvery = 10 * time.Second // for each further line
)

// failureLog is the request log while the access log is off. A client sees only 503, and status sends the
// operator to the log for the cause. So it passes errors, but too few for failing requests to fill a disk.
type failureLog struct {
	slog.Handler
	limit *rate.Limiter
}

func newFailureLog(log *slog.Logger) *slog.Logger {
	return slog.New(failureLog{log.Handler(), rate.NewLimiter(rate.Every(failureEvery), failureBurst)})
}

func (f failureLog) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelError && f.Handler.Enabled(ctx, level)
}

func (f failureLog) Handle(ctx context.Context, r slog.Record) error {
	if !f.limit.AllowN(r.Time, 1) {
		return nil
	}
	return f.Handler.Handle(ctx, r)
}

func (f failureLog) WithAttrs(attrs []slog.Attr) slog.Handler {
	return failureLog{f.Handler.WithAttrs(attrs), f.limit}
}

func (f failureLog) WithGroup(name string) slog.Handler {
	return failureLog{f.Handler.WithGroup(name), f.limit}
}
