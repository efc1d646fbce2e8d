package testrand

import (
	"encoding/binary"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// Seed returns the value of E2E_SEED, or a random number. It logs it, so that a run can be repeated.
func Seed(tb testing.TB) uint64 {
	tb.Helper()
	seed := SeedOr(tb, rand.Uint64())
	tb.Logf("E2E_SEED=%d", seed)
	return seed
}

// SeedOr returns the value of E2E_SEED, or fallback if that is not set. It logs nothing.
func SeedOr(tb testing.TB, fallback uint64) uint64 {
	tb.Helper()
	text := os.Getenv("E2E_SEED")
	if text == "" {
		return fallback
	}
	seed, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		tb.Fatalf("E2E_SEED: %v", err)
	}
	return seed
}

// Stream returns a generator that starts from Seed.
func Stream(tb testing.TB) *rand.ChaCha8 {
	tb.Helper()
	var key [32]byte
	binary.LittleEndian.PutUint64(key[:], Seed(tb))
	return rand.NewChaCha8(key)
}
