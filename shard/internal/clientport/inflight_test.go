package clientport

import (
	"testing"

	"objstore/internal/verbs"
)

func TestBytesInFlightFollowThePortsRate(t *testing.T) {
	for gbps, mib := range map[int]int64{0: 4, 25: 4, 100: 12, 400: 48, 1200: 96} {
		if got := (State{Port: verbs.Port{Mbps: gbps * 1000}}).InFlightBytes(); got != mib<<20 {
			t.Errorf("%d Gb/s: %d bytes, expected %d MiB", gbps, got, mib)
		}
	}
}
