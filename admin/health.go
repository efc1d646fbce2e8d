package admin

import (
	"fmt"
	"slices"
	"strings"

	"objstore/internal/base/plural"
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

// Health summarises an Info. Programs should use only Status and the findings; the wording of the other fields may change.
type Health struct {
	Status     HealthStatus `json:"status"`
	Summary    string       `json:"summary"`
	NextAction string       `json:"next_action"`

	// Findings is a pointer so that Health stays comparable. Read it with All.
	Findings *[]Finding `json:"findings,omitempty"`
}

// Assess returns the verdict of the node that answered. Nodes of the first release give none. For
// them it returns a coarse one, without findings, that is healthy only if nothing at all is amiss.
// It cannot see damage that no read or background check has found yet.
func (i *Info) Assess() Health {
	switch {
	case i.Health.Status != "":
		return i.Health
	case !i.Formed && i.Expect > 0:
		return Health{Status: HealthForming, NextAction: "Start the remaining nodes.",
			Summary: fmt.Sprintf("%d of %s joined; S3 requests are not served yet", len(i.Nodes), plural.Count(i.Expect, "node"))}
	}
	h := Health{Status: HealthHealthy, NextAction: "Read the tables and warnings below. A node of a newer release gives advice."}
	var clauses []string
	for _, s := range i.signs() { // the worst come last
		if s.count > 0 {
			h.Status, clauses = s.status, append(clauses, fmt.Sprintf("%s: %d", s.text, s.count))
		}
	}
	h.Summary = strings.Join(clauses, "; ")
	if h.Status == HealthHealthy {
		h.Summary = fmt.Sprintf("%s and %s are up; no repairs are pending", plural.Count(len(i.Nodes), "node"),
			plural.Count(count(i.Drives, DriveInfo.AcceptsShards), "drive"))
		if len(i.Warnings) == 0 {
			h.NextAction = "No action needed."
		}
	}
	return h
}

// sign is a kind of trouble that the answer of a node of the first release shows.
type sign struct {
	status HealthStatus
	text   string
	count  int
}

func (i *Info) signs() []sign {
	var k, m int
	_, err := fmt.Sscanf(i.Profile, "%d+%d", &k, &m)
	leaderless := count(i.Groups, func(g GroupInfo) bool { return g.Leader == 0 })
	down := count(i.Nodes, func(n NodeInfo) bool { return n.State != StateAlive })
	return []sign{
		{HealthUnknown, "reports that are missing", int(flag(!i.Formed || !i.Repair.Known || err != nil))},
		{HealthUnknown, "metadata groups without a known leader", leaderless * int(flag(down == 0))},
		{HealthDegraded, "nodes that do not answer", down},
		{HealthDegraded, "drives that do not work fully", count(i.Drives, func(d DriveInfo) bool {
			return d.State != StateRemoved && (!d.AcceptsShards() || d.Refilling)
		})},
		{HealthDegraded, "stopped metadata replicas", count(i.ReplicaWarnings(), func(w string) bool { return !strings.HasSuffix(w, ": destroyed") })},
		{HealthDegraded, "metadata groups that lack voters", count(i.Groups, func(g GroupInfo) bool {
			return count(g.Members, func(m MemberInfo) bool { return !m.Learner }) < min(3, k+m)
		})},
		{HealthDegraded, "nodes with an RDMA rail down", count(i.RDMA, func(n RDMAInfo) bool {
			return slices.ContainsFunc(n.Rails, func(r RDMARail) bool { return !r.Up })
		})},
		{HealthDegraded, "shards that await repair", int(i.Repair.Pending)},
		{HealthCritical, "metadata groups without a leader", leaderless * int(flag(down > 0))},
		{HealthCritical, "shards that cannot be rebuilt", int(i.Repair.Lost)},
	}
}

func count[T any](items []T, match func(T) bool) (n int) {
	for _, item := range items {
		if match(item) {
			n++
		}
	}
	return n
}

func flag(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
