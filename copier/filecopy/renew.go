package filecopy

import (
	"context"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"

	"objstore/internal/edge/batchget"
)

// An object with a file's bytes may be worse than a new copy. If its bucket expires objects after
// 20 days, a run on day 16 would skip it, and four days later it would be gone.
//
// Invariant: a file is skipped only if a new object would live at most a day longer, be retained at
// most a day longer, and have no stronger lock or encryption. An immediate rerun thus sends nothing.

const day = 24 * time.Hour

// defaultRetention is the bucket's rule for new objects. It is read when the first file proves equal.
type defaultRetention struct {
	once sync.Once
	err  error // The rule is unknown, so no file is skipped.

	forbidden atomic.Bool // The user may not extend a retention, so each further attempt would only fill the audit log.

	rule struct {
		Mode  string `xml:"Rule>DefaultRetention>Mode"` // "" if there is no rule
		Days  int    `xml:"Rule>DefaultRetention>Days"`
		Years int    `xml:"Rule>DefaultRetention>Years"`
	}
}

// keeps reports whether an object that equals its source needs no new copy. It extends a retention
// if it may, because a locked copy would take space that nobody can free.
func (r *run) keeps(ctx context.Context, s source, o object) bool {
	gain := ""
	if s.found != nil {
		gain = s.found.RewriteGain
	}
	r.retention.once.Do(func() { r.retention.err = r.readDefaultRetention(ctx) })
	switch {
	case r.retention.err != nil || (gain != "" && gain != batchget.GainsNothing):
		return false
	case gain != "" && r.retention.rule.Mode == "":
		return true
	case o.header == nil:
		var err error
		if o, err = r.store.head(ctx, o.key, o.etag, 0); err != nil {
			return false // The upload reports the error, if it lasts.
		}
	}
	now, err := http.ParseTime(o.header.Get("Date")) // This host's clock may differ from the store's.
	if err != nil {
		now = time.Now()
	}
	// Other stores say only when the object expires, and few users may read the rules.
	if gain == "" && o.header.Get("X-Amz-Expiration") != "" && now.Sub(o.modified) > day {
		return false
	}
	return r.retention.rule.Mode == "" || r.retains(ctx, o, now)
}

// readDefaultRetention leaves the rule empty if there is none, or if the user may not know it.
func (r *run) readDefaultRetention(ctx context.Context) error {
	document, err := r.store.call(ctx, r.store.data, http.MethodGet, "", url.Values{"object-lock": {""}}, nil)
	switch {
	case err == nil:
		return xml.Unmarshal(document, &r.retention.rule)
	case transient(err) || code(err) == "": // A proxy may have answered.
		return err
	}
	return nil
}

// retains reports whether an object has the retention of a new one, or has now been given it.
func (r *run) retains(ctx context.Context, o object, now time.Time) bool {
	rule := r.retention.rule
	want := now.UTC().AddDate(rule.Years, 0, rule.Days)
	query := url.Values{"retention": {""}, "versionId": {o.header.Get("X-Amz-Version-Id")}}
	mode := o.header.Get("X-Amz-Object-Lock-Mode")
	until, _ := time.Parse(time.RFC3339, o.header.Get("X-Amz-Object-Lock-Retain-Until-Date")) // Zero is none.
	if mode == "" {
		// A store hides the headers from a user who may not read them. The age is then all that is known.
		if _, err := r.store.call(ctx, r.store.data, http.MethodGet, o.key, query, nil); status(err) == http.StatusForbidden {
			mode, until = rule.Mode, o.modified.AddDate(rule.Years, 0, rule.Days)
		}
	}
	if want.Sub(until) <= day && (mode == rule.Mode || mode == string(minio.Compliance)) {
		return true
	}
	if r.DryRun != nil || r.retention.forbidden.Load() || (mode != "" && mode != rule.Mode) || query.Get("versionId") == "" {
		return false
	}
	body := fmt.Appendf(nil, "<Retention><Mode>%s</Mode><RetainUntilDate>%s</RetainUntilDate></Retention>", rule.Mode, want.Format(time.RFC3339))
	c := r.store.data.WithHeader("content-md5", base64.StdEncoding.EncodeToString(sumOf(minio.ChecksumMD5, body)))
	if _, err := r.store.call(ctx, c, http.MethodPut, o.key, query, body); err != nil {
		r.retention.forbidden.CompareAndSwap(false, status(err) == http.StatusForbidden)
		return false
	}
	r.report.extended.Add(1)
	return true
}
