// Package backlog tells operators what replication and notifications have yet to deliver, and carries
// out their commands. It delivers nothing itself.
//
// Cursors, walks and failures are replicated state, which any node reads through a group's leader.
// Only the last errors are in that leader's memory. Invariant: a group that does not answer is
// reported as unknown, never as empty. A Service is safe for concurrent use.
//
//	list.go         pages and scans of all groups, and acknowledging missed events
//	describe.go     from a group's state to admin.Backlog
//	author.go       the rules of one user
//	facts.go        the call that fetches a leader's last errors
//	replication.go  progress towards a mark, failures, pause, resume and resync
//	destination.go  whether a destination still answers, also if its bucket is idle
//	metrics.go      the metrics of the groups that this node leads
package backlog

import (
	"context"
	"sync/atomic"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/wire"
	"objstore/metadata"
	"objstore/replication"
)

const op = "backlog"

// Router asks the leaders of metadata groups.
type Router interface {
	GroupQuery(ctx context.Context, g ident.Group, q *metadata.Query) (*metadata.Answer, error)
	GroupCommand(ctx context.Context, g ident.Group, cmd *metadata.Command) (metadata.Result, error)
}

// Source is this node's copy of group 0; see cluster.Source.
type Source interface {
	View() *cluster.View
	Sync(ctx context.Context) (*cluster.View, error)
}

// Deps is what a Service needs. Every field is required.
type Deps struct {
	Source Source
	Router Router
	Caller wire.Caller               // must reach this node too
	Leads  func() []ident.Group      // the groups that this node leads
	Facts  func() []replication.Fact // of those groups
	// Verify is replication.Service.ConfirmDestination.
	Verify func(context.Context, *metadata.ReplicationState) (*metadata.ReplicationCommand, error)
	// BucketLabel chooses what stands for a bucket in metrics.
	BucketLabel func(id, name string) string
}

// Service implements server.BacklogManager.
type Service struct {
	deps   Deps
	sample atomic.Pointer[sample]
	checks destinationChecks
}

// New returns a service. Run keeps its metrics current, and checks the destinations.
func New(deps Deps) *Service {
	s := &Service{deps: deps}
	s.sample.Store(new(sample))
	return s
}

// Delivering reports whether this node works for a subscriber. One can outlast its target.
func (s *Service) Delivering() bool { return len(s.deps.Facts()) > 0 }

// secondsSince returns the age of a time in Unix milliseconds. It is 0 for 0, and for a clock that is ahead.
func secondsSince(ms int64) float64 {
	if ms == 0 {
		return 0
	}
	return float64(max(0, time.Now().UnixMilli()-ms)) / 1000
}
