package wire

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestACallsContextEndsWhetherOrNotItWasWaitedFor(t *testing.T) {
	for cause, want := range map[string]error{"deadline": context.DeadlineExceeded, "connection": context.Canceled, "return": context.Canceled} {
		for _, waited := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				parent, disconnect := context.WithCancel(t.Context())
				defer disconnect()
				call := &callContext{parent: parent, deadline: time.Now().Add(time.Second)}
				var ctx context.Context = call
				if waited {
					derived, cancel := context.WithCancel(call)
					defer cancel()
					ctx = derived
				}
				before := ctx.Err()
				map[string]func(){"deadline": func() { <-time.After(2 * time.Second) }, "connection": disconnect, "return": call.end}[cause]()
				if err := ctx.Err(); before != nil || !errors.Is(err, want) {
					t.Errorf("%s, waited %v: got %v and then %v, want nil and %v", cause, waited, before, err, want)
				}
				<-ctx.Done()
			})
		}
	}
}
