package condition

import (
	"fmt"
	"slices"

	"github.com/dustin/go-humanize"

	"objstore/admin"
	"objstore/blob/placement"
	"objstore/cluster"
	"objstore/erasure"
)

// MinNodesForParity is the number of nodes from which single copies are a fault.
const MinNodesForParity = 3

// NeedsParity reports whether at least MinNodesForParity nodes are meant to hold shards.
func NeedsParity(v *cluster.View) bool { return len(dataNodes(v)) >= MinNodesForParity }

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

// underprotectedBytes returns the size of the data in weak profiles. In a cluster that needs parity
// and has none, that is everything on the drives.
func (c *Cluster) underprotectedBytes() (bytes uint64) {
	if c.v.Profile.M == 0 && NeedsParity(c.v) {
		for _, d := range c.drives {
			bytes += d.ShardBytes
		}
		return bytes
	}
	for _, p := range c.underprotected() {
		bytes += c.in.Usage.Bytes[p]
	}
	return bytes
}

// underprotectedFinding is a notice, unless it is about single copies in a cluster that needs parity.
func (a *advisor) underprotectedFinding(p erasure.Profile, subject, text string, steps ...step) finding {
	if p.M == 0 && NeedsParity(a.v) {
		return degraded(admin.KindUnderprotected, subject, text, steps...)
	}
	return notice(admin.KindUnderprotected, subject, text, steps...)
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

// profileFindings names the data that could be better protected, and the retirements.
//
// They are in the health line, but are not among the faults, because they explain no failure. MayStop
// does not read them, so a rolling upgrade need not wait for a healthy status.
func (a *advisor) profileFindings() (findings []finding) {
	weak := a.underprotected()
	for _, p := range weak {
		findings = append(findings, a.underprotectedFinding(p, "profile "+p.String(), a.underprotectedText(p), a.retireSteps(p)...))
	}
	for _, r := range a.v.Retirements {
		subject := "profile " + r.Profile.String()
		if !slices.Contains(weak, r.Profile) {
			findings = append(findings, notice(admin.KindRetiring, subject, subject+" is being retired", a.retireSteps(r.Profile)...))
		}
	}
	return append(findings, a.parityFindings()...)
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

// parityFindings advises a profile with parity to a cluster that has grown without one.
func (a *advisor) parityFindings() []finding {
	nodes := len(dataNodes(a.v))
	if !a.v.Formed || a.v.Profile.M > 0 || nodes < 2 {
		return nil
	}
	p := erasure.DefaultProfile(nodes)
	steps := offer("Choose a profile with parity", "objstore admin profile set "+p.String())
	if _, err := placement.NewPGs(plannerInput(a.v, a.Survey()), p); err != nil || !a.movable() || a.v.Recovering() {
		if !NeedsParity(a.v) {
			return nil
		}
		steps = []step{say("When all nodes work and take data, choose a profile with parity.")}
	}
	return []finding{a.underprotectedFinding(a.v.Profile, "cluster", "the loss of any drive loses objects", steps...)}
}
