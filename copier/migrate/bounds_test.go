package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"objstore/copier"
)

func TestFailuresInARowEndTheRunOnlyInAnOutage(t *testing.T) {
	for _, c := range []struct {
		name         string
		store, probe error
		keys         int // until the run stops
	}{
		{"a store is down", copier.ErrSource, io.EOF, outageProbeInterval},
		{"the destination takes no write", copier.ErrDestination, nil, maxFailedWrites},
		{"objects are damaged", copier.ErrSource, nil, 2 * maxFailedWrites},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, stop := context.WithCancelCause(t.Context())
			defer stop(nil)
			m := &migration{stop: stop}
			keys := 0
			attempts := 0
			for ; ctx.Err() == nil && keys < 2*maxFailedWrites; keys++ {
				m.watchOutage(copier.WithRetries(ctx, func() error {
					return copier.WithRetries(ctx, func() error {
						attempts++
						return errors.Join(c.store, io.EOF)
					})
				}), func() error { return c.probe })
			}
			if keys != c.keys || attempts != keys*copier.MaxAttempts {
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
