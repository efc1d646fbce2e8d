package condition

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"objstore/admin"
	"objstore/internal/base/medianclock"
	"objstore/internal/ident"
)

const ntpAdvice = "Check the NTP client and its sources there."

// clockFaults names the clocks that are so wrong that requests fail.
func (a *advisor) clockFaults() []finding {
	if f := a.clockFinding(); f != nil && !f.Notice() {
		return []finding{*f}
	}
	return nil
}

// clockNotices names the wrong clocks while they stop nothing.
func (a *advisor) clockNotices() []finding {
	if f := a.clockFinding(); f != nil && f.Notice() {
		return []finding{*f}
	}
	return nil
}

// clockFinding covers all wrong clocks, or is nil if there is none.
func (a *advisor) clockFinding() *finding {
	clocks := a.in.Clocks
	known := slices.DeleteFunc(a.v.Members(), func(id ident.Node) bool {
		_, read := clocks.Offsets[id]
		return !read || !a.answered(id)
	})
	wrong := slices.DeleteFunc(slices.Clone(known), func(id ident.Node) bool {
		return clocks.Offsets[id].Abs() <= medianclock.Tolerance
	})
	if clocks.Disputed {
		return a.disputedClocks(wrong)
	}
	if len(wrong) == 0 {
		return nil
	}
	f := notice(admin.KindClock, enumerate("node", a.names(wrong)), a.describeClocks(wrong), say(ntpAdvice))
	if 2*len(wrong) >= len(known) {
		f.Steps = []step{say("No majority of the clocks agrees, so any of them may be wrong. Check the NTP client on every node.")}
	}
	skewed := slices.DeleteFunc(slices.Clone(known), func(id ident.Node) bool { return !clocks.Skewed[id] })
	switch {
	case len(skewed) > 0:
		f.Status = admin.HealthDegraded
		f.Text += ", so " + describe("node", a.names(skewed), "refusing correctly signed requests")
	case slices.ContainsFunc(wrong, func(id ident.Node) bool { return clocks.Offsets[id].Abs() > medianclock.MaxSkew }):
		f.Status = admin.HealthDegraded
		f.Text += ", so some nodes refuse correctly signed requests"
	}
	return &f
}

// disputedClocks explains why the answering node has no time. Its offsets are from its own clock.
func (a *advisor) disputedClocks(different []ident.Node) *finding {
	self := a.v.NodeName(a.in.Self)
	text := fmt.Sprintf("node %s cannot tell the time, so writes may fail: ", self)
	if len(different) == 0 {
		text += "the clocks show " + utc(a.in.Now) + ", which is before the cluster was created"
	} else {
		text += "compared with its clock, " + a.describeClocks(different)
	}
	return new(degraded(admin.KindClock, "cluster", text, say("Correct the clocks, or start more nodes so that a majority agrees.")))
}

// describeClocks returns text such as "the clock is 30 seconds ahead on nodes a and b, and 8 hours behind on node c".
func (a *advisor) describeClocks(ids []ident.Node) string {
	var offsets []string
	nodes := map[string][]ident.Node{}
	for _, id := range ids {
		offset := describeOffset(a.in.Clocks.Offsets[id])
		if nodes[offset] == nil {
			offsets = append(offsets, offset)
		}
		nodes[offset] = append(nodes[offset], id)
	}
	var parts []string
	for _, offset := range offsets {
		parts = append(parts, offset+" on "+list("node", a.names(nodes[offset]), len(ids)))
	}
	return "the clock is " + strings.Join(parts, ", and ")
}

// describeOffset rounds an offset, so that the nodes of one wrong time source get the same text.
func describeOffset(offset time.Duration) string {
	const day = 24 * time.Hour
	direction := " ahead"
	if offset < 0 {
		direction = " behind"
	}
	rounded := func(unit time.Duration, name string) string {
		return count(int(offset.Abs().Round(unit)/unit), name) + direction
	}
	switch size := offset.Abs(); {
	case size >= 2*day:
		return rounded(day, "day")
	case size >= 2*time.Hour:
		return rounded(time.Hour, "hour")
	case size >= 2*time.Minute:
		return rounded(time.Minute, "minute")
	}
	return rounded(time.Second, "second")
}
