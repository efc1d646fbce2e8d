package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestAReadOnlyStoreSendsNoWrite(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("the store got %s", r.Method)
	}))
	defer server.Close()
	s, err := openStore(t.Context(), errSource, Endpoint{URL: server.URL}, true)
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	for _, method := range []string{http.MethodPut, http.MethodPost, http.MethodDelete} {
		_, _, err := s.send(t.Context(), request{method: method, to: address{bucket: "b"}})
		if !strings.Contains(fmt.Sprint(err), "only read") {
			t.Errorf("%s: %v", method, err)
		}
	}
}

func TestAConnectionFailsOnlyWhenNothingMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer near.Close()
		c, began := &stallConn{near, time.Minute}, time.Now()
		go func() { _, _ = io.Copy(io.Discard, far) }()
		time.AfterFunc(50*time.Second, func() { _, _ = c.Write([]byte("a slow upload")) })
		_, err := c.Read(make([]byte, 1))
		if !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(began) != 110*time.Second {
			t.Errorf("%v after %s", err, time.Since(began))
		}
	})
}

func TestFailuresInARowEndTheRunOnlyInAnOutage(t *testing.T) {
	for _, c := range []struct {
		name         string
		store, probe error
		keys         int // until the run stops
	}{
		{"a store is down", errSource, io.EOF, outageProbeInterval},
		{"the destination takes no write", errDestination, nil, maxFailedWrites},
		{"objects are damaged", errSource, nil, 2 * maxFailedWrites},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, stop := context.WithCancelCause(t.Context())
			defer stop(nil)
			m, keys, attempts := &migration{stop: stop}, 0, 0
			for ; ctx.Err() == nil && keys < 2*maxFailedWrites; keys++ {
				m.watchOutage(withRetries(ctx, func() error {
					return withRetries(ctx, func() error { attempts++; return (&store{name: c.store}).wrap(io.EOF) })
				}), func() error { return c.probe })
			}
			if keys != c.keys || attempts != keys*maxAttempts {
				t.Errorf("%s: %v after %d keys and %d attempts", c.name, ctx.Err(), keys, attempts)
			}
		})
	}
}

func TestTheReportIsBoundedAndCountsEverything(t *testing.T) {
	log := newRecorder(nil)
	for i := range 10_000 {
		log.note(Changed, fmt.Sprint("key", i), fmt.Sprint("text", i))
	}
	log.note(Failed, "key\n\x1b[2J", "the only failure")
	var r Report
	log.finish(&r, true)
	var out strings.Builder
	if err := r.WriteTable(&out); err != nil {
		t.Fatal(err)
	}
	if r.Complete || r.Count(Changed) != 10_000 || out.Len() > 10_000 ||
		!strings.Contains(out.String(), "the only failure") || strings.Contains(out.String(), "\x1b") {
		t.Errorf("%q", &out)
	}
}
