package host

import (
	"bytes"
	"fmt"
	"slices"
)

// Replicas at equal applied index are byte-identical. The leader has them compared from time to time: it proposes a
// hash check, every replica hashes its rows as of that very entry and reports, and when a majority of the voters had
// the same hash the leader proposes it for verification. A replica that had another one stops. Fresh copies of
// one replica are no such majority; see witness.go.
//
// A check covers one range of keys, and a pass over all rows takes as many checks as it needs.
// The next range begins when a majority has reported. Each replica stores where the last check began, so a restart or a
// new leader repeats at most one range.
//
// Error texts are the one exception. Below format level 6, a retry row holds the text of a refusal, so a binary that
// words it differently makes another row when it replays the log. A check of level 6 therefore leaves the texts out.
// The check's entry names its rule, and hashes are compared only for one entry, so two rules never meet. Logs also
// keep their older checks, which would stop such a replica. It ignores those once its node has begun to finalize.

// hashProgress tells checks that pass from checks that never run.
//
// A count alone cannot, because an idle group rests after a full pass. So each replica also measures
// for how long a check has been due. That time outlasts elections, which restart the leader's interval.
type hashProgress struct {
	passed   uint64 // checks in which the own hash equalled the verified one
	settled  uint64 // The log needs no check while it ends here: at the start, or at the last verification.
	dueTicks int    // with a leader and a check due, since settled last rose
	missed   int    // the whole intervals in dueTicks
}

// hashDue reports whether the log has grown since the last verified check, or the leader's pass is unfinished.
func (r *replica) hashDue() bool {
	return r.applied.index > r.hashProgress.settled || (r.leader && len(r.hashFrom) > 0)
}

// tickHashProgress follows each tick of any replica.
func (c *core) tickHashProgress(r *replica) {
	if c.cfg.HashTicks > 0 && r.lead != 0 && r.hashDue() {
		r.hashProgress.dueTicks++
		r.hashProgress.missed = r.hashProgress.dueTicks / c.cfg.HashTicks
	}
}

// tickHash proposes the next hash check when it is due. The interval starts when this replica has finished the last one.
func (c *core) tickHash(r *replica) {
	if c.cfg.HashTicks < 0 || !r.isReady() || !c.cfg.HashChecks() || (r.hashAfter != 0 && r.shared.hashed.Load() <= r.hashAfter) {
		return
	}
	if r.hashTicks--; r.hashTicks > 0 {
		return
	}
	r.hashTicks = c.cfg.HashTicks
	if r.applied.index <= r.hashApplied && !r.hashDue() { // it is still due if the reports were lost
		return
	}
	c.checkHashes(r)
}

func (c *core) checkHashes(r *replica) {
	kind := byte(entryRangeCheck)
	if c.cfg.CodeChecks() {
		kind = entryCodeCheck
	}
	if !c.proposeOwn(r, rangeCheckData(kind, c.nextNonce(), c.cfg.Limits.HashRangeBytes, r.hashFrom)) {
		return
	}
	if len(r.hashFrom) == 0 {
		r.hashApplied = r.applied.index
	}
	r.hashApplied += 2 // the check and the verification are no writes
	r.hashAfter = r.applied.index
}

// rangeCompared moves on to the next range, if the check at index covered the current one. It need not be the newest
// check: members with a busy hasher report late.
func (r *replica) rangeCompared(index uint64) {
	if r.rangeSince != 0 && r.rangeSince <= index && index <= r.lastHash.index {
		r.hashFrom = r.lastHash.next
	}
}

// hashComputed takes this replica's own hash.
func (c *core) hashComputed(r *replica, res hashResult) {
	if r.stopped || (!res.codeOnly && (c.cfg.IgnoreTextChecks || c.cfg.CodeChecks())) {
		return
	}
	h := res.hashAt
	r.hashes = keepLast(append(r.hashes, res))
	if r.rangeSince == 0 || !bytes.Equal(res.from, r.lastHash.from) {
		r.rangeSince = res.index
	}
	r.lastHash, r.hashFrom = res, res.from
	for _, v := range slices.Clone(r.verify) {
		c.hashVerify(r, v)
	}
	if r.stopped || r.lead == 0 {
		return
	}
	rep := hashReport{from: r.id, to: r.lead, index: h.index, hash: h.hash, copied: r.copied != nil}
	if r.leader {
		c.hashReported(r, rep)
		return
	}
	if node := r.nodes[r.lead]; node != 0 {
		c.out.msgs = append(c.out.msgs, outMsg{node: node, group: r.group, r: r, hash: rep})
	}
}

// hashReported counts what replicas had; a majority's hash is proposed once.
func (c *core) hashReported(r *replica, rep hashReport) {
	m := r.member(rep.from)
	if !r.leader || m == nil || m.Learner {
		return
	}
	at := r.reports[rep.index]
	if at == nil {
		for len(r.reports) >= maxHashesKept { // the oldest comparison goes
			oldest := rep.index
			for i := range r.reports {
				oldest = min(oldest, i)
			}
			if oldest == rep.index {
				return
			}
			delete(r.reports, oldest)
		}
		at = make(map[uint64]hashReport)
		r.reports[rep.index] = at
	}
	if _, twice := at[rep.from]; twice {
		return
	}
	before := r.verifies(at, rep.hash)
	at[rep.from] = rep
	if len(at) <= r.voters()/2 {
		return
	}
	r.rangeCompared(rep.index) // also if they disagree: the other ranges still need their turn
	hashes, differ, verified := make(map[uint64]uint64, len(at)), false, false
	for id, other := range at {
		hashes[id] = other.hash
		differ, verified = differ || other.hash != rep.hash, verified || r.verifies(at, other.hash)
	}
	switch {
	case !before && r.verifies(at, rep.hash):
		c.proposeOwn(r, hashVerifyData(c.nextNonce(), rep.index, rep.hash))
	case differ && !verified: // the other voters may never report
		if own := slices.IndexFunc(r.hashes, func(h hashResult) bool { return h.index == rep.index }); own >= 0 {
			r.disputed = new(r.hashes[own])
		}
		c.event(EventHashDisagreement, r, rep.index, fmt.Sprintf(
			"replicas have different rows at index %d, and no majority of independent replicas agrees yet (hashes by replica: %x): "+
				"bring all replicas of the group online; if this repeats, fence the drive whose hardware is suspect", rep.index, hashes))
	}
}

// hashVerify compares what a majority had with our own; our own may still be under way.
func (c *core) hashVerify(r *replica, v hashAt) {
	if after := v.index + 1; after > r.hashProgress.settled { // in an idle group, the verification is the next entry
		r.hashProgress = hashProgress{passed: r.hashProgress.passed, settled: after}
	}
	own := slices.IndexFunc(r.hashes, func(h hashResult) bool { return h.index == v.index })
	r.verify = slices.DeleteFunc(r.verify, func(h hashAt) bool { return h.index == v.index })
	if own < 0 {
		r.verify = keepLast(append(r.verify, v))
		return
	}
	if r.hashes[own].hash == v.hash {
		r.hashProgress.passed++
		r.rangeCompared(v.index)
		c.rangeVerified(r, r.hashes[own])
		if r.disputed != nil && r.hashes[own].repeats(r.disputed) {
			r.disputed = nil
		}
		return
	}
	c.condemn(r, StopDamaged, condemned)
}

// repeats reports whether a check is no older than another, and covers its first row. Ranges shift
// as rows change, so the rest may be in the next check, which then renews a dispute.
func (h *hashResult) repeats(old *hashResult) bool {
	return h.index >= old.index && bytes.Compare(h.from, old.from) <= 0 && (h.next == nil || bytes.Compare(old.from, h.next) < 0)
}

// condemned is why a replica is stopped for good, over restarts too: its log is as it should be, so that it could lead.
const condemned = "hash mismatch: this replica's rows differ from a majority's"

func keepLast[T any](hs []T) []T {
	if n := len(hs) - maxHashesKept; n > 0 {
		hs = slices.Delete(hs, 0, n)
	}
	return hs
}
