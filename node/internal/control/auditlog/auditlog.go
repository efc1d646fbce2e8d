// Package auditlog writes a node's audit events to a file or to the node's log.
//
// A change is written before Record returns, and is never dropped. Anyone can cause a denial, so denials are
// rate-limited and queued: they neither block requests nor fill the disk. Any user can start sessions, so
// those are rate-limited too. A Log is safe for concurrent use.
package auditlog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"objstore/iam/audit"
	"objstore/iam/iamapi"
	"objstore/internal/base/cli/terminal"
)

const (
	// Anonymous and authenticated callers each have this allowance, so a flood of the first cannot hide the second.
	denialBurst      = 1000
	denialsPerSecond = 1

	maxDenialField = 256      // bytes of each text in a denial
	maxChangeField = 64 << 10 // bytes of each text in a change, which may hold a policy
	maxSignInField = 2 << 10  // bytes of a refused sign-in's detail, which may list a token's claims

	// Each user's allowance for the documents of bucket settings, in bytes.
	documentBurst      = 8 << 20
	documentsPerSecond = 4 << 10

	// Each user's allowance for new sessions. What a session does is logged under its user anyway.
	sessionBurst      = 10_000
	sessionsPerSecond = 1

	generatedKeyLength = 20
	reportInterval     = 10 * time.Second
)

// Log is a node's audit log.
type Log struct {
	path, node string
	log        *slog.Logger

	anonymous, authenticated *rate.Limiter
	denials                  chan audit.Event
	unreported               atomic.Int64 // denials dropped since the last line that counted them
	unreportedSessions       atomic.Int64
	denied                   sync.Map // the users that were denied in this reportInterval
	documents, sessions      sync.Map // a *rate.Limiter for each user that has used some of its allowance
	stop                     context.CancelFunc
	writer                   sync.WaitGroup

	events          *prometheus.CounterVec
	dropped, failed prometheus.Counter

	file sync.Mutex // serializes writes to the file, and guards torn
	torn bool       // a failed write left part of a line
}

// Open starts a log that appends to the file at path, or uses log if path is empty. The caller must Close it.
func Open(path, node string, log *slog.Logger) (*Log, error) {
	if path != "" {
		if err := prepare(path); err != nil {
			return nil, fmt.Errorf("OBJ_AUDIT_LOG: %w; use a file that the server owns, in a folder that exists", err)
		}
	}
	ctx, stop := context.WithCancel(context.Background())
	l := &Log{path: path, node: node, log: log, stop: stop, denials: make(chan audit.Event, 2*denialBurst),
		anonymous: rate.NewLimiter(denialsPerSecond, denialBurst), authenticated: rate.NewLimiter(denialsPerSecond, denialBurst),
		events:  prometheus.NewCounterVec(prometheus.CounterOpts{Name: "objstore_audit_events_total", Help: "Audit events, including dropped ones."}, []string{"outcome"}),
		dropped: prometheus.NewCounter(prometheus.CounterOpts{Name: "objstore_audit_dropped_total", Help: "Denials and new sessions left out of the audit log by its rate limit."}),
		failed: prometheus.NewCounter(prometheus.CounterOpts{Name: "objstore_audit_write_errors_total",
			Help: "Audit events that went to the node's log because the audit file could not be written."})}
	for _, outcome := range []audit.Outcome{audit.Changed, audit.Allowed, audit.Denied, audit.Failed} {
		l.events.WithLabelValues(string(outcome))
	}
	l.writer.Go(func() { l.writeDenials(ctx) })
	return l, nil
}

// Collectors returns the log's metrics.
func (l *Log) Collectors() []prometheus.Collector {
	return []prometheus.Collector{l.events, l.dropped, l.failed}
}

// Close writes the queued denials. Changes are still recorded afterwards.
func (l *Log) Close() error {
	l.stop()
	l.writer.Wait()
	return nil
}

// Record is an audit.Recorder.
func (l *Log) Record(e audit.Event) {
	l.events.WithLabelValues(string(e.Outcome)).Inc()
	isSession := e.Outcome == audit.Allowed && (e.API == "sts" || e.API == "console")
	if isSession && !allowance(&l.sessions, e.User, sessionsPerSecond, sessionBurst).Allow() {
		l.unreportedSessions.Add(1)
		l.dropped.Inc()
		return
	}
	if e.Outcome != audit.Denied {
		l.write(l.rationDetail(clip(e, maxChangeField)))
		return
	}
	limit := l.authenticated
	if e.User == "" {
		limit = l.anonymous
		if len(e.AccessKey) > generatedKeyLength { // it may be a secret, from a client with its two settings swapped
			e.AccessKey = e.AccessKey[:4] + "..."
		}
	}
	// One user's flood must not hide another user, so each has one more line in every interval.
	if _, seen := l.denied.LoadOrStore(e.User, true); limit.Allow() || (!seen && e.User != "") {
		select {
		case l.denials <- clipDenial(e):
			return
		default:
		}
	}
	l.unreported.Add(1)
	l.dropped.Inc()
}

// rationDetail shortens a bucket's document once its user has spent the allowance. An owner that
// stores the same rules in a loop would otherwise write megabytes per second.
func (l *Log) rationDetail(e audit.Event) audit.Event {
	if e.API != "s3" || e.User == iamapi.RootName || len(e.Detail) <= maxDenialField {
		return e
	}
	if !allowance(&l.documents, e.User, documentsPerSecond, documentBurst).AllowN(time.Now(), len(e.Detail)) {
		e.Detail = clip(e, maxDenialField).Detail + " (shortened: this user sends too many documents)"
	}
	return e
}

func allowance(byUser *sync.Map, user string, perSecond rate.Limit, burst int) *rate.Limiter {
	limit, _ := byUser.LoadOrStore(user, rate.NewLimiter(perSecond, burst))
	return limit.(*rate.Limiter)
}

// pruneAllowances forgets the users that have their whole allowance again.
func pruneAllowances(byUser *sync.Map) {
	for user, value := range byUser.Range {
		if limit := value.(*rate.Limiter); limit.Tokens() >= float64(limit.Burst()) {
			byUser.Delete(user)
		}
	}
}

// clipDenial leaves room for the claims that explain why no role admits a token.
func clipDenial(e audit.Event) audit.Event {
	short := clip(e, maxDenialField)
	if e.API == "sts" || e.API == "console" {
		short.Detail = clip(e, maxSignInField).Detail
	}
	return short
}

// clip bounds the texts that a caller controls.
func clip(e audit.Event, limit int) audit.Event {
	for _, text := range []*string{&e.Action, &e.Resource, &e.AccessKey, &e.Detail} {
		if len(*text) > limit {
			*text = strings.ToValidUTF8((*text)[:limit], "") + "..."
		}
	}
	return e
}

func (l *Log) writeDenials(ctx context.Context) {
	reports := time.NewTicker(reportInterval)
	defer reports.Stop()
	for {
		select {
		case e := <-l.denials:
			l.write(e)
		case <-reports.C:
			l.denied.Clear()
			pruneAllowances(&l.documents)
			pruneAllowances(&l.sessions)
			l.reportDropped()
		case <-ctx.Done():
			for range len(l.denials) {
				l.write(<-l.denials)
			}
			l.reportDropped()
			return
		}
	}
}

func (l *Log) reportDropped() {
	for what, count := range map[string]*atomic.Int64{"denials": &l.unreported, "new sessions": &l.unreportedSessions} {
		if n := count.Swap(0); n > 0 {
			l.write(audit.Event{Time: time.Now(), API: "audit", Outcome: audit.Dropped, Detail: fmt.Sprintf("%d %s were not logged", n, what)})
		}
	}
}

// write stores one event. If the file fails, the event goes to the node's log as an error.
func (l *Log) write(e audit.Event) {
	e.Time, e.Node = e.Time.UTC(), l.node
	var err error
	if l.path != "" {
		if err = l.appendLine(e); err == nil {
			return
		}
	}
	record := slog.NewRecord(e.Time, slog.LevelInfo, "audit", 0)
	for _, field := range [][2]string{{"api", e.API}, {"outcome", string(e.Outcome)}, {"action", e.Action}, {"resource", e.Resource}, {"user", e.User},
		{"role", e.Role}, {"subject", e.Subject},
		{"access_key", e.AccessKey}, {"remote", e.Remote}, {"request_id", e.RequestID}, {"detail", e.Detail}} {
		if field[1] != "" {
			record.AddAttrs(slog.String(field[0], field[1]))
		}
	}
	if err != nil {
		l.failed.Inc()
		record.Level = slog.LevelError
		record.AddAttrs(slog.String("error", "cannot write OBJ_AUDIT_LOG: "+err.Error()))
	}
	// The handler is called directly, because the log level must not hide audit events.
	_ = l.log.Handler().Handle(context.Background(), record) // nowhere else to report
}

// appendLine opens the file for each line, so that it can be renamed, removed or truncated at any time.
func (l *Log) appendLine(e audit.Event) error {
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false) // details quote XML
	if err := encoder.Encode(e); err != nil {
		return err
	}
	line := []byte(terminal.Text(text.String()))
	f, err := openFile(l.path)
	if err != nil {
		return err
	}
	l.file.Lock()
	if l.torn {
		line = append([]byte{'\n'}, line...)
	}
	n, err := f.Write(line)
	if n > 0 {
		l.torn = err != nil
	}
	l.file.Unlock()
	if err == nil && e.Outcome != audit.Denied {
		if err = f.Sync(); errors.Is(err, syscall.EINVAL) { // a pipe or terminal
			err = nil
		}
	}
	return errors.Join(err, f.Close())
}

// openFile does not wait for a named pipe to have a reader.
func openFile(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE|syscall.O_NONBLOCK, 0o600) //nolint:gosec // the operator's setting
}

// prepare checks that the file can be written, and makes it private.
func prepare(path string) error {
	f, err := openFile(path)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err == nil && info.Mode().IsRegular() && info.Mode().Perm() != 0o600 {
		err = f.Chmod(0o600)
	}
	return errors.Join(err, f.Close())
}
