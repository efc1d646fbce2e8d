package notify

import (
	"io"
	"strconv"
	"testing"
	"time"

	"objstore/replication/internal/delivery"
)

func TestAnEventIsGivenUpOnlyIfItAloneIsAtFault(t *testing.T) {
	r, now := newRefusals(), time.Unix(0, 0)
	for _, step := range []struct {
		why      string
		after    time.Duration
		key      string
		position uint64
		err      error
		want     bool
	}{
		{"accepted", 0, "good", 1, nil, false},
		{"first refusal", 0, "bad", 2, delivery.ErrInvalid, false},
		{"the receiver may be refusing everything", time.Hour, "bad", 2, delivery.ErrInvalid, false},
		{"accepted", 0, "good", 9, nil, false},
		{"an outage is no verdict", time.Hour, "bad", 2, io.EOF, false},
		{"the wait starts again", 0, "bad", 2, delivery.ErrInvalid, false},
		{"too early", giveUpAfter - 1, "bad", 2, delivery.ErrInvalid, false},
		{"given up", 1, "bad", 2, delivery.ErrInvalid, true},
		{"the key's next event does not wait", 0, "bad", 3, delivery.ErrInvalid, true},
		{"another key does", 0, "other", 4, delivery.ErrInvalid, false},
		{"accepted", 0, "bad", 5, nil, false},
		{"success has cleared the key", 0, "bad", 6, delivery.ErrInvalid, false},
	} {
		now = now.Add(step.after)
		if got := r.record(step.key, step.position, step.err, now); got != step.want {
			t.Fatalf("%+v: got %t", step, got)
		}
	}
	for i := range 3 * maxRefusedKeys {
		r.record(strconv.Itoa(i), 7, delivery.ErrInvalid, now)
		r.record(strconv.Itoa(i), 7, delivery.ErrInvalid, now.Add(giveUpAfter))
	}
	if len(r.keys) > maxRefusedKeys {
		t.Errorf("%d keys are remembered", len(r.keys))
	}
}
