package condition

import (
	"fmt"
	"slices"

	"github.com/dustin/go-humanize"

	"objstore/admin"
	"objstore/blob/placement"
	"objstore/erasure"
)

// Usage is the size of each profile. It may be old, so it never shows that a profile is empty.
type Usage struct {
	Bytes      map[erasure.Profile]uint64 // without parity
	Complete   bool                       // every metadata group has counted
	Reencoding *admin.Reencoding          // nil unless a profile is being retired
}

// underprotected returns the weak profiles that may hold data, the weakest first.
func (c *Cluster) underprotected() []erasure.Profile {
	return slices.DeleteFunc(WeakProfiles(c.v), func(p erasure.Profile) bool { return slices.Contains(c.in.Empty, p) })
}

func (c *Cluster) underprotectedText(p erasure.Profile) string {
	bytes := c.in.Usage.Bytes[p]
	amount, lack := humanize.IBytes(bytes)+" of data", "has no redundancy"
	if bytes == 0 {
		amount = "any data"
	} else if !c.in.Usage.Complete {
		amount = "at least " + amount
	}
	if p.M > 0 {
		lack = "survives fewer failures than with " + c.v.Profile.String()
	}
	return fmt.Sprintf("%s in the older profile %s %s", amount, p, lack)
}

// profileNotices names the data that could be better protected, and the retirements.
//
// They are in the health line, but are no faults: a rolling upgrade waits for a healthy cluster, and
// must not have to wait for a re-encoding.
func (a *advisor) profileNotices() (notices []finding) {
	weak := a.underprotected()
	for _, p := range weak {
		notices = append(notices, notice(admin.KindUnderprotected, "profile "+p.String(), a.underprotectedText(p), a.retireSteps(p)...))
	}
	for _, r := range a.v.Retirements {
		subject := "profile " + r.Profile.String()
		if !slices.Contains(weak, r.Profile) {
			notices = append(notices, notice(admin.KindRetiring, subject, subject+" is being retired", a.retireSteps(r.Profile)...))
		}
	}
	return append(notices, a.parityNotices()...)
}

func (a *advisor) retireSteps(p erasure.Profile) (steps []step) {
	switch {
	case a.v.Retirement(p) == nil:
		return offer("Re-encode it to "+a.v.Profile.String(), a.retireCommand(p))
	case a.v.Paused() && a.movable():
		return offer("The retirement is paused. To continue", "objstore admin rebalance resume")
	}
	if r := a.in.Usage.Reencoding; r != nil {
		steps = []step{say("Retirement: %s.", r.Progress())}
		for _, hold := range r.Holds {
			steps = append(steps, say("Held: %s.", hold))
		}
	}
	return append(steps, offer("To follow it", a.retireCommand(p))...)
}

// parityNotices advises a profile with parity to a cluster that has grown without one.
func (a *advisor) parityNotices() []finding {
	nodes := len(dataNodes(a.v))
	if a.v.Profile.M > 0 || nodes < 2 || !a.movable() || a.v.Recovering() {
		return nil
	}
	p := erasure.DefaultProfile(nodes)
	if _, err := placement.NewPGs(plannerInput(a.v, a.Survey()), p); err != nil {
		return nil
	}
	return []finding{notice(admin.KindUnderprotected, "cluster", "the loss of any drive loses objects",
		offer("Choose a profile with parity", "objstore admin profile set "+p.String())...)}
}
