package admin

import (
	"fmt"
	"slices"
	"strings"

	"objstore/erasure"
)

// HealthStatus is the overall condition of a cluster.
type HealthStatus string

// The values of HealthStatus.
const (
	HealthHealthy  HealthStatus = "healthy"  // every node that holds data answered, and no fault was reported
	HealthForming  HealthStatus = "forming"  // the cluster waits for its first nodes
	HealthUnknown  HealthStatus = "unknown"  // no fault was reported, but some state could not be read
	HealthDegraded HealthStatus = "degraded" // redundancy, capacity or RDMA is impaired
	HealthCritical HealthStatus = "critical" // data is lost, or some requests may fail
)

// Health summarises an Info. Programs should use only Status; the wording of the other fields may change.
type Health struct {
	Status     HealthStatus `json:"status"`
	Summary    string       `json:"summary"`
	NextAction string       `json:"next_action"`

	// Findings is a pointer so that Health stays comparable. Read it with All.
	Findings *[]Finding `json:"findings,omitempty"`
}

// Assess derives the cluster's health from the other fields of i. It also accepts the answer of an older node.
// It cannot see damage that no read or background check has found yet.
func (i *Info) Assess() Health {
	if !i.Formed {
		return i.formingHealth()
	}
	rest, notes := i.inService()
	h := rest.assessInService()
	if h.Status == HealthHealthy && len(notes) > 0 {
		if p, _ := i.erasureProfile(); p.M > 0 {
			h.Summary += "; all data is fully redundant"
		}
		h.NextAction = notes[0].action
	}
	for _, note := range notes {
		h.Summary += "; " + note.summary
	}
	if i.Recovering {
		h.Summary = "a disaster recovery is open, so nothing is deleted; " + h.Summary
		if i.groupsWithoutQuorum() == 0 { // the report can bring back shards that look lost
			h.NextAction = "Run: objstore admin recovery report"
		}
		if h.Status == HealthHealthy {
			h.Status = HealthDegraded
		}
	}
	return h
}

func (i *Info) assessInService() Health {
	// The first fault supplies the next action. Nodes come first because their return can resolve everything else.
	faults := slices.Concat(i.nodeFaults(), i.lostShardFaults(), i.replicaFaults(), i.driveFaults())
	if len(faults) == 0 { // otherwise those faults explain the missing voters
		faults = i.voterFaults()
	}
	faults = slices.Concat(faults, i.rebuildFaults(), i.repairFaults(), i.rdmaFaults())
	outage, unknown := i.outage(), i.unknownState()
	h := Health{Status: HealthDegraded, NextAction: "Run objstore admin info again in a few seconds. If nothing changes, check the node logs."}
	switch {
	case outage != "" || i.Repair.Lost > 0:
		h.Status = HealthCritical
	case len(faults) == 0 && unknown == "":
		return i.healthy()
	case len(faults) == 0:
		h.Status = HealthUnknown
	}
	var parts []string
	for _, f := range faults {
		parts = append(parts, f.summary)
	}
	if outage != "" {
		parts = append(parts, outage)
	} else if unknown != "" {
		parts = append(parts, unknown)
	}
	h.Summary = strings.Join(parts, "; ")
	if len(faults) > 0 {
		h.NextAction = faults[0].action
	}
	return h
}

func (i *Info) healthy() Health {
	drives := len(i.Drives) - len(i.drivesIn(driveRemoved))
	h := Health{Status: HealthHealthy, NextAction: "No action needed.",
		Summary: fmt.Sprintf("%s and %s are up; no repairs are pending", plural(len(i.Nodes), "node"), plural(drives, "drive"))}
	if p, _ := i.erasureProfile(); p.M == 0 {
		h.Summary += "; profile " + i.Profile + " has no redundancy"
	}
	if n := i.Moves.total(); n > 0 {
		h.Summary += "; data is moving in " + plural(n, "placement group slot")
	}
	if len(i.Warnings) > 0 || slices.ContainsFunc(i.RDMA, func(r RDMAInfo) bool { return len(r.Fabric) > 0 }) {
		h.NextAction = "Read the warnings below."
	}
	return h
}

func (i *Info) formingHealth() Health {
	if i.Expect == 0 {
		return Health{Status: HealthUnknown, Summary: "this node has not loaded the cluster configuration", NextAction: "Check this node's log, or ask another node with --endpoint."}
	}
	h := Health{Status: HealthForming, Summary: fmt.Sprintf("%d of %s joined; S3 requests are not served yet", len(i.Nodes), plural(i.Expect, "node")),
		NextAction: "Wait for the cluster to form. If it takes more than a minute, check the node logs."}
	if len(i.Nodes) < i.Expect {
		h.NextAction = "Start each remaining node with --join and --token-file. Create a token for each: objstore cluster token"
	}
	if down := i.nodeFaults(); len(down) > 0 {
		h.Summary += "; " + down[0].summary
		h.NextAction = "Start the nodes that are not responding, or restore their network."
	}
	return h
}

// outage describes the requests that may fail, or returns "". Without i.Redundancy, the result assumes the worst
// case: that all impaired failure domains share a placement group.
func (i *Info) outage() string {
	if n := i.groupsWithoutQuorum(); n > 0 {
		return fmt.Sprintf("no quorum in %d of %s, so reads and writes may fail", n, plural(len(i.Groups), "metadata group"))
	}
	p, ok := i.erasureProfile()
	if !ok {
		return ""
	}
	unreadable := i.countDomains(func(d DriveInfo) bool { return d.offline() || d.Refilling }) > int(p.M)
	unwritable := i.countDomains(DriveInfo.unwritable) > p.N()-p.WriteQuorum()
	if r := i.Redundancy; r != nil {
		unreadable, unwritable = r.UnreadablePGs > 0, r.UnwritablePGs > 0
	}
	switch {
	case unreadable:
		return "too few drives are available, so reads and writes may fail"
	case unwritable:
		return "too few drives accept shards, so writes may fail"
	case len(i.drivesIn(driveFull)) > 0: // a small object needs space on every replica of its metadata group
		return "writes of small objects may fail"
	}
	return ""
}

func (i *Info) groupsWithoutQuorum() int {
	unreachable := map[uint32]bool{}
	for _, d := range i.Drives {
		unreachable[d.ID] = d.State == StateUnknown || d.State == StateMissing || d.State == driveRemoved || d.MetadataFault != ""
	}
	stopped, count := i.stoppedReplicas(), 0
	for _, g := range i.Groups {
		voters, up := g.voters(), 0
		for _, m := range voters {
			if !unreachable[m.Drive] && !slices.ContainsFunc(stopped, func(s StoppedReplica) bool { return s.Group == g.ID && s.isOn(m.Node, m.Drive) }) {
				up++
			}
		}
		if len(voters) > 0 && up <= len(voters)/2 {
			count++
		}
	}
	return count
}

// unknownState describes what the answering node could not determine, or returns "".
func (i *Info) unknownState() string {
	leaderless := 0
	for _, g := range i.Groups {
		if g.Leader == 0 {
			leaderless++
		}
	}
	if leaderless > 0 {
		return fmt.Sprintf("no leader is known for %d of %s", leaderless, plural(len(i.Groups), "metadata group"))
	}
	if !i.Repair.Known {
		return "a metadata group did not report its repair count"
	}
	if _, ok := i.erasureProfile(); !ok {
		return fmt.Sprintf("profile %q is not recognised", i.Profile)
	}
	for _, d := range i.Drives {
		known := slices.Contains([]string{driveActive, driveFenced, driveFailed, driveFull, driveRemoved, StateMissing}, d.State)
		nodeDown := slices.ContainsFunc(i.Nodes, func(n NodeInfo) bool { return n.ID == d.Node && n.State != StateAlive })
		if d.Unverified {
			return fmt.Sprintf("node %s has not yet verified that drive %d is up to date", i.nodeName(d.Node), d.ID)
		}
		if !known && !nodeDown {
			return fmt.Sprintf("the state of drive %d is %s", d.ID, d.State)
		}
	}
	return ""
}

func (i *Info) erasureProfile() (erasure.Profile, bool) {
	var p erasure.Profile
	_, err := fmt.Sscanf(i.Profile, "%d+%d", &p.K, &p.M)
	return p, err == nil
}
