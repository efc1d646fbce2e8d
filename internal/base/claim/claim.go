// Package claim decides which process may act as a node. It is pure: no clock, no I/O.
//
// A copy of a node's data folders has the node's certificate and its Raft replica IDs. If the original and the copy both
// run, one can acknowledge an entry while the other votes for a leader that lacks it, and a committed write is lost.
//
// Every process therefore has a Start, which it shows on each connection. A peer remembers the newest start of each node,
// and talks to no other (Accepts). A restart continues its predecessor's claim, because the address or the folder lock shows
// that the predecessor has ended. If one successor has the lock and another the address, the first is always the newer.
// Any other start makes a new claim, and stays silent until the other members of its groups have durably accepted it (Missing).
//
// Invariant: once a start with a new claim takes part in a group, no other voter of that group counts a process
// of an earlier claim. Safety depends on no timeout. Package startguard applies these rules.
//
// Remembering the newest start is not enough by itself. If peer P knows only the original A, and
// peer Q only the copy B, then {A, P} and {B, Q} are both majorities of three. The alternatives to
// a claim have these faults:
//
//   - Group 0 cannot decide, because the node may be one of its voters. A cold start would wait for
//     itself.
//   - If restarts waited for their peers too, one dead node would block every restart and every
//     change of address. The price is that a copy which looks like a restart can still lose writes
//     (docs/internals/fault-limits.md).
//   - With a lease, a node that lost contact with most nodes would stop voting, and take down
//     groups that still have a majority.
//
// The start travels in the TLS handshake. That covers Raft, calls, shards and relayed connections
// in both directions, and costs no round trip.
package claim

import (
	"cmp"
	"fmt"
	"slices"

	"objstore/internal/ident"
)

// Start identifies one process of a node. The zero Start is older than every other.
type Start struct {
	// Claim counts the node's moves to another place. Claimant is the start that made the claim, and breaks ties.
	Claim    uint64   `json:"claim,omitempty"`
	Claimant ident.ID `json:"claimant,omitzero"`
	// Readdressed counts the claim's restarts at a new address.
	Readdressed uint64   `json:"readdressed,omitempty"`
	Count       uint64   `json:"count"` // rises with each start
	ID          ident.ID `json:"id"`    // the process's start ID
	Address     string   `json:"address"`
	// Lock identifies a data folder's lock file in one boot of one machine. It is zero if that is unknown.
	Lock ident.ID `json:"lock,omitzero"`
}

// maxAddressBytes is the longest HOST:PORT.
const maxAddressBytes = 262

// Validate checks a start that another process sent.
func (s Start) Validate() error {
	if s.ID.IsZero() || s.Address == "" || len(s.Address) > maxAddressBytes {
		return fmt.Errorf("start %s at %.80q, expected a random ID and HOST:PORT", s.ID, s.Address)
	}
	return nil
}

// SamePlace reports whether only restarts at one address lie between both starts.
func (s Start) SamePlace(o Start) bool {
	return s.Claim == o.Claim && s.Claimant == o.Claimant && s.Readdressed == o.Readdressed
}

// Compare orders starts from old to new. Two starts from copies of one folder can compare as equal.
func (s Start) Compare(o Start) int {
	return cmp.Or(cmp.Compare(s.Claim, o.Claim), s.Claimant.Compare(o.Claimant),
		cmp.Compare(s.Readdressed, o.Readdressed), cmp.Compare(s.Count, o.Count))
}

// SameLock reports whether both starts locked the same file, so that they cannot run at once.
func (s Start) SameLock(o Start) bool { return !s.Lock.IsZero() && s.Lock == o.Lock }

// Restart returns s as the next start of last's claim. It is only valid if s has last's address or lock. It keeps a higher
// Count of s.
func (s Start) Restart(last Start) Start {
	s.Claim = last.Claim
	s.Claimant = last.Claimant
	s.Readdressed = last.Readdressed
	s.Count = max(s.Count, last.Count+1)
	if last.Address != "" && last.Address != s.Address {
		s.Readdressed++
	}
	return s
}

// Takeover returns s with a new claim that supersedes newest.
func (s Start) Takeover(newest Start) Start {
	s.Claim = newest.Claim + 1
	s.Claimant = s.ID
	s.Readdressed = 0
	s.Count = newest.Count + 1
	return s
}

// Accepts reports whether a peer that remembers known may talk to the process s. If so, the peer remembers s instead.
func Accepts(known, s Start) bool {
	order := s.Compare(known)
	return order > 0 || (order == 0 && s.ID == known.ID)
}

// Missing lists the peers for which a new claim of self still has to wait, in ascending order. groups has the node of
// each member of each group that self belongs to.
//
// A majority of them would not do. Only a leader or candidate counts acknowledgements and votes, so one member that still
// accepts the earlier process can count it, together with members that refuse it.
func Missing(self ident.Node, groups [][]ident.Node, accepted func(ident.Node) bool) []ident.Node {
	missing := slices.DeleteFunc(slices.Concat(groups...), func(n ident.Node) bool { return n == self || accepted(n) })
	slices.Sort(missing)
	return slices.Compact(missing)
}
