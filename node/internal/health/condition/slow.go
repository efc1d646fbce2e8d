package condition

import (
	"fmt"
	"maps"
	"slices"

	"objstore/admin"
	"objstore/node/internal/health/outlier"
)

// slowFaults names the drives and nodes that any node has set aside, unless they have a worse fault.
func (a *advisor) slowFaults() (faults []finding) {
	aside := map[outlier.Part]outlier.Slow{}
	for _, id := range sortedKeys(a.in.Reports) {
		for _, s := range a.in.Reports[id].Slow {
			if a.answered(s.Node) && (s.Drive == 0 || a.states[s.Drive].Writable) {
				aside[s.Part] = s
			}
		}
	}
	for _, p := range slices.SortedFunc(maps.Keys(aside), outlier.Part.Compare) {
		s, subject := aside[p], "node "+a.v.NodeName(p.Node)
		state, check := "is slow", "the CPU load, memory and network"
		cause := fmt.Sprintf("typically takes %.2f s to answer", s.DelaySeconds)
		switch {
		case p.Drive != 0:
			subject, check = fmt.Sprintf("drive %d on %s", p.Drive, subject), "the hardware and the load"
			cause = fmt.Sprintf("typically has an operation that has run for %.2f s", s.DelaySeconds)
		case s.Loss > 0:
			state, check = "loses packets", "the cable, network adapter and switch port"
			cause = fmt.Sprintf("loses about %.0f%% of its TCP segments", 100*s.Loss)
		}
		f := degraded(admin.KindSlow, subject, subject+" "+state,
			say("Check %s of %s. Requests avoid it, and use it again when it has recovered.", check, subject))
		f.Causes = []string{fmt.Sprintf("%s %s, far more than its peers", subject, cause)}
		faults = append(faults, f)
	}
	return faults
}
