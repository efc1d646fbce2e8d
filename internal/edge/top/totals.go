package top

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

const (
	// MaxLabels is how many buckets one node exports metrics for.
	MaxLabels = 1000
	// OtherLabel has all load that no bucket's total has. No bucket can have this name.
	OtherLabel = "(other)"

	// round is a little longer than the longest scrape interval with which the totals are right.
	round = 65 * time.Second
	// turnover is how many totals can be replaced in one round. That many places stay free for it.
	turnover = 50
	// minLead is the Cost by which a bucket must exceed the one that it replaces. Without it, a tool
	// that visits every idle bucket would create series for all of them in Prometheus.
	minLead = 1 << 20
	// idleLimit is how long a bucket without load keeps its total, even if the bucket is deleted.
	idleLimit = 24 * time.Hour
)

// totals counts the load of the busiest buckets since each was admitted, for Prometheus.
//
// Prometheus sees only the differences between the samples of a series. It would miss a checkpoint
// that is written before the first sample, or after the last. So a total shows zero for its first
// round, and stands still for its last. A bucket that returns starts at zero again, which Prometheus
// takes for a counter's reset.
//
// While there is room, a bucket is admitted at once. Otherwise its load waits for the end of the
// round, when the busiest waiting buckets replace the least busy ones and bring that load with them.
//
// Invariant: each charge is counted once, for its bucket or for OtherLabel, within about two rounds.
type totals struct {
	label func(bucket string) string // It returns "" if there is no such bucket.

	active     map[string]*total // It has at most MaxLabels - turnover labels.
	leaving    map[string]Usage  // These are the final values of at most turnover replaced totals.
	waiting    summary           // This is the round's load of buckets that are not active.
	unassigned Usage             // This is all load that never reached a total. It includes waiting.
	roundEnd   time.Time         // It is at least a round after every admission.
}

type total struct {
	usage             Usage
	score             uint64 // It is the recent Cost, and halves with each round.
	admitted, charged time.Time
}

// add takes a list of buckets, and the sum of all charges in the time that the list covers.
func (t *totals) add(buckets *summary, all Usage, now time.Time) {
	t.unassigned.Add(all)
	for name, e := range buckets.entries {
		switch label := t.label(name); {
		case label == "":
		case t.active[label] != nil || t.hasRoom():
			t.assign(label, e.usage, now)
		default:
			t.waiting.add(label, e.usage)
		}
	}
}

// hasRoom is false throughout a round in which totals are leaving, so none returns before it has left.
func (t *totals) hasRoom() bool { return len(t.active) < MaxLabels-turnover }

// assign moves load to a bucket's total, and admits the bucket if it has none.
func (t *totals) assign(label string, u Usage, now time.Time) {
	sum := t.active[label]
	if sum == nil {
		sum = &total{admitted: now}
		t.active[label], t.roundEnd = sum, now.Add(round)
	}
	sum.usage.Add(u)
	sum.score += u.Cost()
	sum.charged = now
	t.unassigned.subtract(u)
}

// advance ends the round if its time is up.
func (t *totals) advance(now time.Time) {
	if now.Before(t.roundEnd) {
		return
	}
	t.roundEnd = now.Add(round)
	clear(t.leaving)
	maps.DeleteFunc(t.active, func(_ string, sum *total) bool { return now.Sub(sum.charged) > idleLimit })
	t.admitWaiting(now)
	for _, sum := range t.active {
		sum.score /= 2
	}
}

func (t *totals) admitWaiting(now time.Time) {
	waiting := t.waiting.counts().Names
	t.waiting = summary{}
	slices.SortFunc(waiting, func(a, b Count) int { return cmp.Compare(b.Cost(), a.Cost()) })
	weakest := slices.SortedFunc(maps.Keys(t.active), func(a, b string) int { return cmp.Compare(t.active[a].score, t.active[b].score) })
	for _, c := range waiting[:min(len(waiting), turnover)] {
		if !t.hasRoom() {
			label := weakest[len(t.leaving)]
			if c.Cost() < t.active[label].score+minLead {
				return
			}
			t.leaving[label] = t.active[label].usage
			delete(t.active, label)
		}
		t.assign(c.Name, c.Usage, now)
	}
}

// read returns the totals by label.
func (t *totals) read(now time.Time) map[string]Usage {
	shown := maps.Clone(t.leaving)
	for label, sum := range t.active {
		shown[label] = sum.usage
		if now.Sub(sum.admitted) < round {
			shown[label] = Usage{}
		}
	}
	other := t.unassigned
	for _, e := range t.waiting.entries {
		other.subtract(e.usage)
	}
	shown[OtherLabel] = other
	return shown
}
