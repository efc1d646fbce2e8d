package blobtest

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"objstore/erasure"
	"objstore/internal/keys/sse"
	"objstore/metadata"
	"objstore/object"
)

// InBubble runs f in fake time, in which nothing healthy is given up, however loaded the machine.
func InBubble(t *testing.T, name string, f func(t *testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { synctest.Test(t, f) })
}

// Common settings. Do not change them.
var (
	TwoPlusTwo  = erasure.Profile{K: 2, M: 2}
	WithS3      = object.Encryption{Mode: metadata.SSES3}
	WithKMS     = object.Encryption{Mode: metadata.SSEKMS, KeyName: "tenant", Context: `{"a":"b"}`}
	WithOwnKey  = object.Encryption{Mode: metadata.SSEC, CustomerKey: &sse.Key{1}}
	DefaultToS3 = metadata.DefaultEncryption{Mode: metadata.SSES3}
)

// Sizes in bytes.
const (
	Large = 64 << 20
	Small = 200 << 10
)

// OneSlab and ManySlabs are body lengths that take the two ways through the engine under every profile.
const (
	OneSlab   = 100 << 10
	ManySlabs = 9<<20 + 12345
)

// BothSizes runs f in simulated time, with OneSlab and with ManySlabs.
func BothSizes(t *testing.T, f func(t *testing.T, size int)) {
	for _, size := range []int{OneSlab, ManySlabs} {
		InBubble(t, fmt.Sprintf("%d KiB", size>>10), func(t *testing.T) { f(t, size) })
	}
}

// SimulatedTime returns how long f takes.
func SimulatedTime(f func()) time.Duration {
	began := time.Now()
	f()
	return time.Since(began)
}

// Pick returns one of the choices at random.
func Pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }
