// Package medianclock derives the cluster's time from the wall clocks of its nodes.
//
// Object lock and lifecycle rules compare dates with the time. A node whose clock is a year ahead
// would end retentions and delete objects. Refusing to work while clocks differ is no answer,
// because every node may then refuse. So each node uses the median of all clocks, its own included.
//
// A clock is kept as its base: its reading minus this node's steady clock. A base changes only when
// its clock is set, so the readings of peers stay valid when this node's clock steps.
//
// Invariant: while fewer than half of the votes are wrong, the cluster's time lies between two right
// clocks, give or take Tolerance. If the votes are split evenly, the time continues as it was.
//
//	clock.go    the readings, and the time that follows from them
//	compare.go  which clocks are wrong, for status and readiness
package medianclock

import (
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"objstore/internal/ident"
)

const (
	// Tolerance is how far a node's clock may be from the cluster's time and still be used as it is.
	// Readings of peers are late by their time in transit, so a right clock is better than the median.
	Tolerance = 5 * time.Second
	// MaxSkew is the difference at which a node refuses correctly signed S3 requests.
	MaxSkew = 15 * time.Minute
	// EarliestYear is before the first release. A clock that shows an earlier year was probably never set.
	EarliestYear = 2025

	// A node that is down keeps its vote for voteLifetime, so that a restart or a partition does not
	// turn a minority into a majority. The steady clock drifts by less than Tolerance in that time.
	voteLifetime = time.Hour
	// recentAge is the age up to which a reading shows what its clock says now. A large cluster gets
	// recentAgePerNode instead, which is three rounds of its slower probes.
	recentAge        = 10 * time.Second
	recentAgePerNode = 300 * time.Millisecond
	// minorityWait is how long a node that has started waits for most votes before it uses fewer.
	minorityWait = 5 * time.Second
	// countInterval is how long a count of the votes is reused.
	countInterval = 100 * time.Millisecond
	// maxPeers bounds the readings. It is above the number of nodes that a cluster can have.
	maxPeers = 1 << 10
)

// Source reads this node's wall clock in Unix milliseconds, and a clock that is never set, in
// milliseconds since any fixed moment.
type Source func() (wallMS, steadyMS int64)

// System is the Source of a real node. Unlike Go's monotonic clock, its steady clock runs while the
// machine is suspended.
func System() (wallMS, steadyMS int64) {
	var boot unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &boot); err != nil {
		panic("medianclock: cannot read CLOCK_BOOTTIME: " + err.Error())
	}
	return time.Now().UnixMilli(), time.Duration(boot.Nano()).Milliseconds()
}

// Clock is one node's estimate of the cluster's time. It is safe for concurrent use.
type Clock struct {
	self   ident.Node
	source Source
	mu     struct {
		sync.Mutex
		peers      map[ident.Node]reading
		size       int   // The cluster has this many nodes, or an unknown number if it is 0.
		earliestMS int64 // A clock that shows less was never set, and has no vote.
		grewAt     int64 // The size last rose then, on the steady clock.
		heard      bool  // Some peer has shown its clock since the start.
		heardAt    int64 // The first did so then, on the steady clock.

		base      int64 // This is the base of the cluster's time, if agreed is set.
		agreed    bool
		confirmed bool // At least half of the nodes have supported base since the start.

		counted   bool // The last count is still valid, unless it is too old.
		countedAt int64
	}
}

// reading is what is known of a peer's clock. Its times are on the steady clock.
type reading struct {
	base       int64
	at         int64
	askedUntil int64 // Until then, the answer to a question outranks what is overheard.
}

// Time is the cluster's time at one moment.
type Time struct {
	// NowMS is in Unix milliseconds. It is the node's own clock if that is right, or Agreed is false.
	NowMS int64
	// Offset is the node's clock minus the cluster's time, or 0 if Agreed is false.
	Offset time.Duration
	// Agreed is false while the node waits for the clocks of its peers after a start, and if those
	// have been far apart since then, with no majority on one side.
	Agreed bool
	// Confirmed is false until half of the nodes have agreed. Work that can wait should not rely on less.
	Confirmed bool
	// Peers is the number of other nodes whose clocks are known.
	Peers int
	// Heard reports whether any peer has shown its clock since the start.
	Heard bool
}

// New returns a clock that knows no peer.
func New(self ident.Node, source Source) *Clock {
	c := &Clock{self: self, source: source}
	c.mu.peers = map[ident.Node]reading{}
	c.mu.earliestMS = math.MinInt64
	return c
}

// SetSize says how many nodes could vote, including this one. With 1, the node's clock is the time.
func (c *Clock) SetSize(nodes int) {
	_, steadyMS := c.source()
	c.mu.Lock()
	defer c.mu.Unlock()
	if nodes > c.mu.size {
		c.mu.grewAt = steadyMS
	}
	if nodes == 1 {
		clear(c.mu.peers)
	}
	c.mu.size = nodes
	c.mu.counted = false
}

// SetEarliest takes the vote from clocks that show an earlier time. After a power failure, many
// machines may start with the same default date.
func (c *Clock) SetEarliest(earliest time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.earliestMS = earliest.UnixMilli()
	c.mu.counted = false
}

// Record notes a peer's clock from an answer that is known to be recent.
func (c *Clock) Record(peer ident.Node, peerMS int64) { c.note(peer, peerMS, true) }

// Overhear notes a peer's clock from a message that may have been delayed. A delay makes a clock seem
// behind, so such a reading replaces a recent answer only if it is ahead of it.
func (c *Clock) Overhear(peer ident.Node, peerMS int64) { c.note(peer, peerMS, false) }

func (c *Clock) note(peer ident.Node, peerMS int64, asked bool) {
	_, steadyMS := c.source()
	c.mu.Lock()
	defer c.mu.Unlock()
	last, known := c.mu.peers[peer]
	if peer == c.self || (!known && len(c.mu.peers) >= maxPeers) {
		return
	}
	next := reading{base: peerMS - steadyMS, at: steadyMS, askedUntil: last.askedUntil}
	switch {
	case asked:
		next.askedUntil = steadyMS + c.recentAgeLocked().Milliseconds()
	case known && steadyMS < last.askedUntil && next.base < last.base:
		return
	}
	c.mu.peers[peer] = next
	if !c.mu.heard {
		c.mu.heard = true
		c.mu.heardAt = steadyMS
	}
	c.mu.counted = c.mu.counted && known
}

func (c *Clock) recentAgeLocked() time.Duration {
	return max(recentAge, time.Duration(c.mu.size)*recentAgePerNode)
}

// Read returns the cluster's time. It allows for a step of the node's clock at once.
func (c *Clock) Read() Time {
	wallMS, steadyMS := c.source()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.readLocked(wallMS, steadyMS)
}

func (c *Clock) readLocked(wallMS, steadyMS int64) Time {
	if !c.mu.counted || c.mu.size == 1 || steadyMS-c.mu.countedAt >= countInterval.Milliseconds() {
		c.countLocked(wallMS, steadyMS)
	}
	t := Time{NowMS: wallMS, Agreed: c.mu.agreed, Confirmed: c.mu.confirmed, Peers: len(c.mu.peers), Heard: c.mu.heard}
	if t.Agreed {
		t.Offset = duration(wallMS - steadyMS - c.mu.base)
	}
	if t.Offset.Abs() > Tolerance {
		t.NowMS = steadyMS + c.mu.base
	}
	return t
}

// Now replaces time.Now where the result is compared with times that other nodes have stored. While the
// node's clock is right, the result has a monotonic reading.
func (c *Clock) Now() time.Time {
	now := time.Now()
	t := c.Read()
	if duration(now.UnixMilli()-t.NowMS).Abs() < time.Second {
		return now
	}
	return time.UnixMilli(t.NowMS)
}

// countLocked moves the cluster's time as far as the votes demand, and no further.
func (c *Clock) countLocked(wallMS, steadyMS int64) {
	c.mu.counted = true
	c.mu.countedAt = steadyMS
	maps.DeleteFunc(c.mu.peers, func(_ ident.Node, r reading) bool { return steadyMS-r.at > voteLifetime.Milliseconds() })
	if len(c.mu.peers) == 0 {
		if c.mu.size == 1 {
			c.mu.base = wallMS - steadyMS
			c.mu.agreed = true
			c.mu.confirmed = wallMS >= c.mu.earliestMS
		}
		return
	}
	votes := c.votesLocked(wallMS, steadyMS, voteLifetime)
	unheard := max(0, c.mu.size-1-len(c.mu.peers))
	if !c.mu.confirmed {
		enough := len(votes) >= unheard
		c.mu.base, c.mu.agreed = firstTime(votes, len(votes)+unheard)
		c.mu.agreed = c.mu.agreed && (enough || steadyMS-c.mu.heardAt >= minorityWait.Milliseconds())
		c.mu.confirmed = c.mu.agreed && enough
		return
	}
	if steadyMS-c.mu.grewAt <= voteLifetime.Milliseconds() {
		// A node that has not answered yet counts as one that is down, and votes for no change.
		votes = append(votes, slices.Repeat([]int64{c.mu.base}, unheard)...)
		slices.Sort(votes)
	}
	if len(votes) > 0 {
		low, high := middle(votes)
		c.mu.base = min(max(c.mu.base, low), high)
	}
}

// votesLocked returns the sorted bases of this node's clock and of the readings up to an age.
func (c *Clock) votesLocked(wallMS, steadyMS int64, maxAge time.Duration) []int64 {
	votes := append(make([]int64, 0, 1+len(c.mu.peers)), wallMS-steadyMS)
	for _, r := range c.mu.peers {
		if steadyMS-r.at <= maxAge.Milliseconds() {
			votes = append(votes, r.base)
		}
	}
	votes = slices.DeleteFunc(votes, func(base int64) bool { return base+steadyMS < c.mu.earliestMS })
	slices.Sort(votes)
	return votes
}

// firstTime chooses among sorted votes for a node that has just started. If a rack with wrong clocks
// starts first, it is a majority of the votes, but not of the voters. So the result is the earliest
// that the missing votes could make the median, because an early time ends no retention. There is none
// if they could move the median far.
func firstTime(votes []int64, voters int) (base int64, ok bool) {
	if len(votes) == 0 {
		return 0, false
	}
	if len(votes) == voters && voters > 2 {
		base, _ = middle(votes)
		return base, true
	}
	low, high := votes[0], votes[len(votes)-1]
	if 2*len(votes) > voters {
		minority := (voters - 1) / 2
		low, high = votes[len(votes)-1-minority], votes[minority]
	}
	return min(low, high), duration(high-low).Abs() <= MaxSkew
}

// middle returns the two middle ones of sorted votes. They are the same vote if the number is odd.
func middle(votes []int64) (low, high int64) {
	return votes[(len(votes)-1)/2], votes[len(votes)/2]
}

// duration converts milliseconds. It saturates, because clocks can differ by more than a Duration holds.
func duration(ms int64) time.Duration {
	const limit = int64(math.MaxInt64 / time.Millisecond)
	return time.Duration(min(max(ms, -limit), limit)) * time.Millisecond
}
