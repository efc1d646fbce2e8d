package mover

import (
	"context"
	"errors"
	"testing"

	"objstore/internal/edge/clientwait"
)

func TestAHangUpIsNoFailureOfTheTransport(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	hungUp := clientwait.Stopped(ctx)
	for err, want := range map[error]int{hungUp: 0, clientwait.ErrStopped: 1, errors.Join(clientwait.ErrPaused, hungUp): 1} {
		s, _ := connectionServer(nil)
		events := 0
		s.deps.Event = func(Event) { events++ }
		if failOnce(t, s, err, 0) == nil || events != want {
			t.Errorf("%v: %d events, expected %d and an error", err, events, want)
		}
	}
}
