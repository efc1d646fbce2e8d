package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestSlowDownIsRetriedWithinBoundsAndAfterRetryAfter(t *testing.T) {
	for _, c := range []struct {
		header            string
		retries, attempts int
		pause             time.Duration
	}{
		{"3", 2, 3, 3 * time.Second}, {"", 4, 5, firstBackoff}, {"soon", 1, 2, firstBackoff}, {"1", -1, 1, 0}, {"3600", 8, 1, 0},
		{"Sat, 01 Jan 2000 00:00:20 GMT", 1, 2, 20 * time.Second}, // synctest starts at midnight of that day
	} {
		synctest.Test(t, func(t *testing.T) {
			var last time.Time
			attempts := 0
			err := retrySlowDown(t.Context(), c.retries, func() *Error {
				if pause := time.Since(last); pause < c.pause {
					t.Errorf("%+v: retried after %s", c, pause)
				}
				attempts, last = attempts+1, time.Now()
				return &Error{retryAfter: parseRetryAfter(c.header)}
			})
			if err != nil || attempts != c.attempts {
				t.Errorf("%+v: %d attempts, %v", c, attempts, err)
			}
		})
	}
}

func TestCancellingEndsARetryPause(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err := retrySlowDown(ctx, 1, func() *Error { return &Error{Status: 503, Code: "SlowDown", retryAfter: maxRetryAfter} })
	if !errors.Is(err, context.Canceled) || slowDownIn(err) == nil {
		t.Errorf("%v, expected both causes", err)
	}
}

func FuzzRetryAfter(f *testing.F) {
	f.Add("4294967295")
	f.Add("Sat, 01 Jan 2000 00:00:20 GMT")
	f.Fuzz(func(t *testing.T, value string) {
		if d := parseRetryAfter(value); d < 0 {
			t.Errorf("%q is %s", value, d)
		}
	})
}
