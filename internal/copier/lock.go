package copier

import "net/http"

// needsPlaceholder reports whether the copy of a version starts with the placeholder retention.
func (r *WriteRules) needsPlaceholder(a Attributes) bool {
	return r.DefaultRetention || a.Mode != "" || a.Hold
}

// lockHeaders returns the lock with which the copy of a version is created.
func (t *Transfer) lockHeaders(a Attributes) http.Header {
	if t.needsPlaceholder(a) {
		return http.Header{modeHeader: {governance}, untilHeader: {placeholderUntil}}
	}
	return nil
}
