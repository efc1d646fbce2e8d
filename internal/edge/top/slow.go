package top

import (
	"slices"
	"time"

	"objstore/internal/ident"
)

const (
	// MinDelay is the delay from which a request is worth listing.
	MinDelay = 100 * time.Millisecond
	// MaxSlow is the most requests that a Slowest holds.
	MaxSlow = 2 * slowPerCause

	slowPerCause = 10
	// healthyRate, in bytes per second, is well below what one drive or a 1 Gb/s link gives a stream.
	healthyRate = 16 << 20
)

// Timing says where a request's time went.
type Timing struct {
	Took   time.Duration
	Slot   time.Duration // waiting for a request slot, or for memory
	Client time.Duration // waiting for the client to send or take a body
	Bytes  uint64        // that the request moved
}

// Cluster returns the time in which the request waited for neither a slot nor its client.
func (t Timing) Cluster() time.Duration { return max(t.Took-t.Slot-t.Client, 0) }

// Delay returns the time that the request's size does not explain. Ranking by duration alone would
// list nothing but the largest transfers, however healthy. No size explains a wait for a slot.
func (t Timing) Delay() time.Duration {
	transfer := float64(t.Bytes) / healthyRate
	if transfer >= (t.Took - t.Slot).Seconds() {
		return t.Slot
	}
	return t.Took - time.Duration(transfer*float64(time.Second))
}

// Slow describes a slow request. Its strings must not share memory with the request.
type Slow struct {
	ID            string
	Started       time.Time
	Op            string
	Status        int
	User, Address string
	Bucket, Key   string
	BucketID      ident.ID // tells the bucket from a later one of its name
	Timing

	Node string // that served it; empty in a node's own lists
}

// Slowest keeps the requests with the longest delays.
//
// A stalled client delays its request by minutes, and a bad drive by seconds. So requests that mostly
// waited for their clients have their own half of the places, and cannot hide the cluster's faults.
// Within each half, a user with more than half of the places gives one up to any other user.
//
// The zero value is empty.
type Slowest struct {
	byCluster, byClient []Slow // the longest delay first
}

// Add offers a request.
func (s *Slowest) Add(r *Slow) {
	list := &s.byCluster
	if r.Client > r.Took/2 {
		list = &s.byClient
	}
	at, delay := len(*list), r.Delay()
	for at > 0 && (*list)[at-1].Delay() < delay {
		at--
	}
	*list = slices.Insert(*list, at, *r)
	if len(*list) > slowPerCause {
		i := leastNeeded(*list)
		*list = slices.Delete(*list, i, i+1)
	}
}

// leastNeeded returns the last request of a user who has more than half of the places, or else the last one.
func leastNeeded(list []Slow) int {
	for i := len(list) - 1; i >= slowPerCause/2; i-- {
		ahead := 0
		for j := range i {
			if list[j].User == list[i].User {
				ahead++
			}
		}
		if ahead >= slowPerCause/2 {
			return i
		}
	}
	return len(list) - 1
}

// All returns a copy of the requests.
func (s *Slowest) All() []Slow { return slices.Concat(s.byCluster, s.byClient) }

func (s *Slowest) merge(other *Slowest) {
	all := other.All()
	for i := range all {
		s.Add(&all[i])
	}
}
