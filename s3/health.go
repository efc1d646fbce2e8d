package s3

import (
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"objstore/s3/apierr"
)

// tellEvery is the least time between two log lines on failed checks.
const tellEvery = time.Second

// clusterHeader has the cluster's ID. Only health checks send it, so it costs S3 requests nothing.
const clusterHeader = "X-Objstore-Cluster"

// stopCheck asks whether this node may stop. The answer no is 412, as with MinIO's probe.
const stopCheck = "/-/stop"

// unwell is the body of a check that failed.
func unwell(err error) string {
	var u *Unwell
	if !errors.As(err, &u) {
		return "{\"status\":\"unavailable\"}\n"
	}
	b, _ := json.Marshal(struct { // two strings have a JSON form
		Status string `json:"status"`
		Reason string `json:"reason"`
	}{"unavailable", u.Reason})
	return string(b) + "\n"
}

// notServing is the refusal of a request that Health.Serving has not let through.
func notServing(err error) error {
	refusal := &apierr.Error{Code: apierr.ServiceUnavailable, Err: err}
	if u, ok := errors.AsType[*Unwell](err); ok {
		refusal.Detail = "This node does not serve requests yet, because " + u.Reason + "."
	}
	return refusal
}

// mayTell bounds the log lines that askers without a credential can cause.
func (h *Handler) mayTell() bool {
	now, last := h.now().UnixNano(), h.told.Load()
	return time.Duration(now-last).Abs() >= tellEvery && h.told.CompareAndSwap(last, now)
}

// strangerTime is what somebody without a credential has to send a body that nobody wants, and to take the answer.
const strangerTime = 10 * time.Second

// hurry bounds how long a connection is held by whoever asks without a credential.
func hurry(w http.ResponseWriter) {
	rc, end := http.NewResponseController(w), time.Now().Add(strangerTime)
	_ = rc.SetReadDeadline(end) // a connection that has none is a test's
	_ = rc.SetWriteDeadline(end)
}

// serveHealth answers the unauthenticated checks. No bucket can be called "-", so they hide no object. They take no
// slot: a busy node is still alive.
func (h *Handler) serveHealth(w http.ResponseWriter, r *http.Request, path string) {
	hurry(w)
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "method not allowed", http.StatusMethodNotAllowed)
		return
	}
	var err error
	switch path {
	case "/-/live":
		err = h.deps.Health.Live(r.Context())
	case "/-/ready":
		err = h.deps.Health.Ready(r.Context())
	case "/-/cluster":
		err = h.deps.Health.Cluster(r.Context())
	case minioReadCheck:
		err = h.deps.Health.ClusterReads(r.Context())
	case stopCheck:
		err = h.deps.Health.MayStop(r.Context())
	default:
		http.Error(w, "not found", http.StatusNotFound)
		return
	}
	status, body := http.StatusOK, "{\"status\":\"ok\"}\n"
	if err != nil && path == stopCheck {
		status, body = http.StatusPreconditionFailed, unwell(err)
	} else if err != nil {
		status, body = http.StatusServiceUnavailable, unwell(err)
		apierr.SetRetryAfter(w.Header(), nil)
		if h.deps.Logger != nil && h.mayTell() {
			h.deps.Logger.Warn("health check failed", slog.String("check", path), slog.String("err", err.Error()))
		}
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set(clusterHeader, h.cfg.ClusterID)
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = w.Write([]byte(body))
}
