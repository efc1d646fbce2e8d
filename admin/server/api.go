package server

import (
	"context"
	"errors"
	"io"
	"net/http"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"objstore/admin"
	"objstore/iam/audit"
	"objstore/internal/base/parse"
	"objstore/internal/config"
	"objstore/internal/format"
	"objstore/internal/oerr"
)

const (
	requestTimeout  = 30 * time.Second // of one admin request; profiles take as long as they were asked for
	maxTokenTTL     = 7 * 24 * time.Hour
	minTokenTTL     = time.Minute
	maxProfileTime  = 2 * time.Minute
	maxSpeedTime    = 15 * time.Second // of one measurement: it must end within requestTimeout
	maxAdminBody    = 64 << 10         // bytes; a policy document has at most 20 KiB
	stackDumpBytes  = 4 << 10          // of one goroutine in a profile
	pageBytes       = 4 << 20          // of a page of lost objects, or a plan of moves
	retryAfterSecs  = "1"
	contentTypeJSON = "application/json"
)

// Config is how the admin port is set up. Every field but Pprof is required.
type Config struct {
	// Authorize verifies the signature and that the caller may perform the action, such as "admin:GetInfo". It must not
	// read the body. PermissionDenied is 403, Unavailable 503. With an error, it returns what it knows of the caller.
	Authorize func(r *http.Request, action string) (Caller, error)
	Audit     audit.Recorder // receives changes and denials
	Metrics   prometheus.Gatherer
	Settings  *config.Settings
	Pprof     bool
}

// Validate returns every problem at once.
func (c *Config) Validate() error {
	var p []error
	if c.Authorize == nil {
		p = append(p, errors.New("admin: Authorize is nil"))
	}
	if c.Audit == nil {
		p = append(p, errors.New("admin: Audit is nil"))
	}
	if c.Metrics == nil {
		p = append(p, errors.New("admin: Metrics is nil"))
	}
	if c.Settings == nil {
		p = append(p, errors.New("admin: Settings is nil"))
	}
	return errors.Join(p...)
}

// api serves the admin port.
type api struct {
	cfg  Config
	node Deps

	root, users *budget
}

// New returns the handler of the admin port.
func New(cfg Config, deps Deps) (http.Handler, error) {
	if err := errors.Join(cfg.Validate(), deps.validate()); err != nil {
		return nil, err
	}
	a := &api{cfg: cfg, node: deps, root: newBudget(), users: newBudget()}
	routes := a.routes()
	if cfg.Pprof {
		routes = append(routes, profileRoutes()...)
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", admitScrapes(promhttp.HandlerFor(cfg.Metrics, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError})))
	mux.HandleFunc("GET /-/live", func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte("ok\n")) })
	if err := a.register(mux, routes); err != nil {
		return nil, err
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		writeError(w, oerr.Errorf("admin", oerr.NotImplemented, "no such admin call: %s %s", r.Method, r.URL.EscapedPath()))
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength != 0 { // net/http lifts the deadline at the end of the body
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(stallTimeout))
		}
		mux.ServeHTTP(w, r)
	}), nil
}

// reply serves f's result as JSON, under a deadline.
func (a *api) reply(f func(context.Context, *http.Request) (any, error)) handler {
	return a.replyTo(func(ctx context.Context, c *call) (any, error) { return f(ctx, c.Request) })
}

// replyTo is reply for a function that needs the caller or the body.
func (a *api) replyTo(f func(context.Context, *call) (any, error)) handler {
	return func(w http.ResponseWriter, c *call) {
		ctx, cancel := context.WithTimeout(c.Context(), requestTimeout)
		defer cancel()
		v, err := f(ctx, c)
		if err == nil {
			v, err = a.hideObjectNames(c, v)
		}
		if err != nil {
			c.fail(w, err)
			return
		}
		c.finish(nil)
		writeJSON(w, http.StatusOK, nameNodesInAnswer(a.node.NodeNames(), v))
	}
}

// replyFrom is reply for a method of Deps that needs nothing from the request.
func (a *api) replyFrom[T any](method func(Deps, context.Context) (T, error)) handler {
	return a.replyTo(func(ctx context.Context, _ *call) (any, error) { return method(a.node, ctx) })
}

func (a *api) info(ctx context.Context, _ *http.Request) (any, error) {
	info, err := a.node.Info(ctx)
	info.NewestFormat = format.Newest
	return info, err
}

func (a *api) object(ctx context.Context, r *http.Request) (any, error) {
	bucket, key := r.URL.Query().Get("bucket"), r.URL.Query().Get("key")
	if bucket == "" || key == "" {
		return nil, oerr.Errorf("admin.object", oerr.InvalidArgument, "both bucket and key are required, but bucket is %q and key is %q", bucket, key)
	}
	if versionID := r.URL.Query().Get("version_id"); versionID != "" {
		return a.node.ObjectVersion(ctx, bucket, key, versionID)
	}
	return a.node.Object(ctx, bucket, key)
}

func (a *api) token(ctx context.Context, r *http.Request) (any, error) {
	ttl := a.cfg.Settings.TokenTTL
	if s := r.URL.Query().Get("ttl"); s != "" {
		d, err := parse.Duration(s)
		if err != nil || d < minTokenTTL || d > maxTokenTTL {
			return nil, oerr.Errorf("admin.token", oerr.InvalidArgument, "ttl: invalid value %q; use a duration from %s to %s", s, minTokenTTL, maxTokenTTL)
		}
		ttl = d
	}
	replaces := r.URL.Query().Get("replaces")
	switch {
	case r.URL.Query().Get("abandon-shards") != "true":
		return a.node.Token(ctx, ttl, replaces)
	case replaces == "":
		return nil, oerr.Errorf("admin.token", oerr.InvalidArgument, "abandon-shards needs replaces, the name of the lost node")
	}
	return a.node.AbandonNode(ctx, ttl, replaces)
}

func (a *api) speed(ctx context.Context, r *http.Request) (any, error) {
	const op = "admin.speed"
	q := r.URL.Query()
	req := admin.SpeedRequest{Op: q.Get("op"), Transport: q.Get("transport")}
	var p []error
	for _, f := range []struct {
		name string
		bits int
		set  func(uint64)
	}{{"from", 32, func(v uint64) { req.From = uint32(v) }}, {"to", 32, func(v uint64) { req.To = uint32(v) }}, {"size", 64, func(v uint64) { req.Size = v }}} {
		v, err := strconv.ParseUint(q.Get(f.name), 10, f.bits)
		if err != nil {
			p = append(p, oerr.Errorf(op, oerr.InvalidArgument, "%s: invalid value %q; use a number", f.name, q.Get(f.name)))
		}
		f.set(v)
	}
	var err error
	if req.Duration, err = parse.Duration(q.Get("duration")); err != nil || req.Duration <= 0 || req.Duration > maxSpeedTime {
		p = append(p, oerr.Errorf(op, oerr.InvalidArgument, "duration: invalid value %q; use a duration of at most %s", q.Get("duration"), maxSpeedTime))
	}
	if len(p) > 0 {
		return nil, oerr.E(op, oerr.InvalidArgument, errors.Join(p...))
	}
	return a.node.Speed(ctx, req)
}

func (a *api) config(context.Context, *http.Request) (any, error) { return a.cfg.Settings.Rows(), nil }

func (a *api) lost(ctx context.Context, r *http.Request) (any, error) {
	return a.node.Lost(ctx, r.URL.Query().Get("after"))
}

func (a *api) recoveryReport(r *http.Request, w io.Writer) error {
	return a.streamComparison(w, func(o admin.RecoveryObserver) (admin.RecoverySummary, error) {
		return a.node.RecoveryReport(r.Context(), o)
	})
}

func (a *api) finishRecovery(r *http.Request, w io.Writer) error {
	var failure error // the stream reports it to the client, and the result to the audit log
	err := a.streamComparison(w, func(o admin.RecoveryObserver) (summary admin.RecoverySummary, _ error) {
		summary, failure = a.node.FinishRecovery(r.Context(), r.URL.Query().Get("confirm"), o)
		return summary, failure
	})
	return errors.Join(failure, err)
}

// profile serves a handler of net/http/pprof. A profile may take longer than requestTimeout, never longer than
// maxProfileTime.
func profile(h http.HandlerFunc) handler {
	return func(w http.ResponseWriter, c *call) {
		if s := c.URL.Query().Get("seconds"); s != "" {
			if n, err := strconv.Atoi(s); err != nil || n < 0 || n > int(maxProfileTime.Seconds()) {
				c.fail(w, oerr.Errorf("admin.pprof", oerr.InvalidArgument, "seconds: invalid value %q; use 0 to %d", s, int(maxProfileTime.Seconds())))
				return
			}
		}
		err := c.admission.admitStream()
		if err == nil && strings.HasSuffix(c.URL.Path, "/goroutine") {
			err = Reserve(c.Context(), runtime.NumGoroutine()*stackDumpBytes)
		}
		if err != nil {
			c.fail(w, err)
			return
		}
		c.finish(nil)
		h(newStallWriter(w), c.Request)
	}
}

func writeError(w http.ResponseWriter, err error) {
	kind := oerr.KindOf(err)
	status := admin.HTTPStatus(err)
	if status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", retryAfterSecs)
	}
	writeJSON(w, status, admin.Error{Kind: kind.String(), Message: oerr.Message(err)})
}
