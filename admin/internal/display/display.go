// Package display formats the quantities that both package admin and its tables put into sentences.
package display

import (
	"fmt"
	"math"
	"time"
)

// MoveReasons returns the reasons for which a slot moves, the most urgent first.
func MoveReasons() []string { return []string{"rebuild", "drain", "balance", "revert"} }

const maxETASeconds = 1e9 // fits a time.Duration

// ETA rounds a remaining time to whole seconds, and to at least one.
func ETA(seconds float64) time.Duration {
	return max(time.Second, time.Duration(math.Round(min(seconds, maxETASeconds)))*time.Second)
}

// Size is Human for a number of bytes that is known, also if it is 0.
func Size(n uint64) string {
	if n == 0 {
		return "0 B"
	}
	return Human(n)
}

// UTC formats a time as RFC 3339 does, in UTC.
func UTC(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// UncountedShards follows a repair count that is incomplete.
const UncountedShards = "; shards on drives that are unavailable or still being inventoried are not counted"

// Human writes a size with three digits; a size of 0 is one that is not known.
func Human(n uint64) string {
	if n == 0 {
		return "?"
	}
	units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}
	v, u := float64(n), 0
	for v >= 1000 && u < len(units)-1 {
		v, u = v/1024, u+1
	}
	if v >= 100 || u == 0 {
		return fmt.Sprintf("%.0f %s", v, units[u])
	}
	return fmt.Sprintf("%.1f %s", v, units[u])
}
