package medianclock

import (
	"time"

	"objstore/internal/ident"
)

// Comparison describes the clocks that a node has read in the last few seconds, including its own.
type Comparison struct {
	// Offsets has each clock minus the cluster's time, or minus the node's clock if it has no time.
	Offsets map[ident.Node]time.Duration
	// Disputed means that the node has peers and no time, so it cannot lead writes.
	Disputed bool
	// Skewed has the nodes that are known to refuse correct signatures. It never has half of the
	// voters, and it has none of them unless most voters agree.
	Skewed map[ident.Node]bool
}

// Compare returns the present state of the clocks.
func (c *Clock) Compare() Comparison {
	wallMS, steadyMS := c.source()
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.readLocked(wallMS, steadyMS)
	bases := map[ident.Node]int64{c.self: wallMS - steadyMS}
	for peer, r := range c.mu.peers {
		if steadyMS-r.at <= c.recentAgeLocked().Milliseconds() {
			bases[peer] = r.base
		}
	}
	reference := bases[c.self]
	if t.Agreed {
		reference = c.mu.base
	}
	waiting := steadyMS-c.mu.heardAt < minorityWait.Milliseconds()
	result := Comparison{Offsets: map[ident.Node]time.Duration{}, Disputed: !t.Agreed && t.Peers > 0 && !waiting, Skewed: map[ident.Node]bool{}}
	votes := c.votesLocked(wallMS, steadyMS, c.recentAgeLocked())
	decided := hasMajority(votes)
	for node, base := range bases {
		result.Offsets[node] = duration(base - reference)
		if !decided {
			continue
		}
		low, high := middle(votes)
		if skewed(low-base) || skewed(base-high) {
			result.Skewed[node] = true
		}
	}
	return result
}

// skewed reports whether a clock that is wrong by errorMS refuses signatures. It leaves room for the
// time that a request takes to arrive.
func skewed(errorMS int64) bool { return duration(errorMS) > MaxSkew-Tolerance }

// hasMajority reports whether most of the sorted votes would accept each other's signatures.
func hasMajority(votes []int64) bool {
	half := len(votes) / 2
	for first := range len(votes) - half {
		if !skewed(votes[first+half] - votes[first]) {
			return true
		}
	}
	return false
}
