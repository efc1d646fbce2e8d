package admin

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

// Assess returns the verdict of the node that answered, or HealthUnknown if it gave none. The verdict
// cannot cover damage that no read or background check has found yet.
func (i *Info) Assess() Health {
	if i.Health.Status == "" {
		return Health{Status: HealthUnknown, Summary: "the node gave no verdict", NextAction: "Run: objstore admin upgrade status"}
	}
	return i.Health
}
