package main

import (
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/test/must"
)

// endless fills any buffer at once, without touching it.
type endless struct{}

func (endless) Read(b []byte) (int, error) { return len(b), nil }

// The durations are in simulated time, for a node and a folder of unlimited speed.
func TestTheAutomaticRateFollowsTheSize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		pacer := &backupPacer{ctx: t.Context(), source: endless{}}
		buffer := make([]byte, 64<<20)
		for _, c := range []struct {
			bytes   int64
			minutes float64
		}{{2e9, 1}, {20e9, 10}, {100e9, 26}, {1e12, 49}, {16e12, 77}} {
			for pacer.bytes < c.bytes {
				_, err := pacer.Read(buffer)
				must.Succeed(t, err)
			}
			if took := time.Since(began); took.Round(time.Minute).Minutes() != c.minutes {
				t.Errorf("%d bytes took %s, want %v minutes", c.bytes, took, c.minutes)
			}
		}
	})
}
