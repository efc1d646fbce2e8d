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
// Slow requests are warnings. They have a limit of their own, so that neither kind can crowd out the other.
type failureLog struct {
	slog.Handler
	failed, slow *rate.Limiter
}

func newFailureLog(log *slog.Logger) *slog.Logger {
	limit := func() *rate.Limiter { return rate.NewLimiter(rate.Every(failureEvery), failureBurst) }
	return slog.New(failureLog{log.Handler(), limit(), limit()})
}

func (f failureLog) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn && f.Handler.Enabled(ctx, level)
}

func (f failureLog) Handle(ctx context.Context, r slog.Record) error {
	limit := f.failed
	if r.Level < slog.LevelError {
		limit = f.slow
	}
	if !limit.AllowN(r.Time, 1) {
		return nil
	}
	return f.Handler.Handle(ctx, r)
}

func (f failureLog) WithAttrs(attrs []slog.Attr) slog.Handler {
	return failureLog{f.Handler.WithAttrs(attrs), f.failed, f.slow}
}

func (f failureLog) WithGroup(name string) slog.Handler {
	return failureLog{f.Handler.WithGroup(name), f.failed, f.slow}
}
