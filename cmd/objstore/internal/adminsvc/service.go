// Package adminsvc answers the admin API from the node's components and from the reports of the other nodes. It also supplies
// the cluster-wide metrics. Exported methods are safe for concurrent use.
package adminsvc

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/admin"
	"objstore/cluster"
	"objstore/cmd/objstore/internal/condition"
	"objstore/cmd/objstore/internal/drives"
	"objstore/cmd/objstore/internal/lost"
	"objstore/cmd/objstore/internal/replicas"
	"objstore/cmd/objstore/internal/startguard"
	"objstore/cmd/objstore/internal/transport"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata"
	"objstore/metadata/host"
	"objstore/repair"
)

// Members reports which nodes seem to be up.
type Members interface {
	Alive(ident.Node) bool
	Liveness(ident.Node) (alive, known bool)
}

// Replicas describes the node's metadata replicas.
type Replicas interface {
	Status() []host.GroupStatus
	Damaged(v *cluster.View, id ident.Drive) []replicas.Damage
	Leads() []ident.Group
	LeadsConfig() bool
}

// Router asks metadata groups.
type Router interface {
	Query(ctx context.Context, bucket string, q *metadata.Query) (*metadata.Answer, error)
	GroupQuery(ctx context.Context, g ident.Group, q *metadata.Query) (*metadata.Answer, error)
}

// Deps is what a Service needs.
type Deps struct {
	Self         ident.Node
	Version      string
	Scheme       string        // of the admin ports, such as "http://"
	TokenTTL     time.Duration // the default
	RebuildAfter time.Duration // OBJ_REBUILD_AFTER
	Source       cluster.Source
	Caller       wire.Caller
	Router       Router
	Members      Members
	Replicas     Replicas
	Drives       *drives.Manager
	Tasks        *drives.Tasks
	Repair       *repair.Worker
	RDMA         func() (info admin.RDMAInfo, on bool)
	S3RDMA       func() admin.S3RDMAInfo
	Links        func() []transport.Link
	Unreadable   func(context.Context, lost.Outage) *admin.UnreadableObjects
	Twins        func() []startguard.Twin
	S3Failing    func() int
	Metrics      prometheus.Gatherer
	Log          *slog.Logger
}

// Service implements Info, Object, Drive and Token of admin.Node.
type Service struct {
	deps          Deps
	pending, lost atomic.Int64                      // the repair rows of the groups that this node leads, as last counted
	health        atomic.Pointer[admin.HealthStats] // nil unless this node leads group 0
	survey        atomic.Pointer[condition.Input]   // the last one
}

// New returns a service. Run keeps its metrics current.
func New(deps Deps) *Service { return &Service{deps: deps} }

// Serve registers the handler for the services of other nodes.
func (s *Service) Serve(handle func(wire.Method, wire.Role, wire.Handler)) {
	handle(wire.MethodAdmin, wire.RoleNode, s.handleAdmin)
	handle(wire.MethodAddDrive, wire.RoleNode, s.handleAddDrive)
}

// Token implements admin.Node.
func (s *Service) Token(ctx context.Context, ttl time.Duration, replaces string) (admin.Token, error) {
	var old ident.Node
	if replaces != "" {
		v, err := s.deps.Source.Sync(ctx)
		if err != nil {
			return admin.Token{}, oerr.Errorf("admin.token", oerr.KindOf(err), "a node can be replaced only while the cluster map has a quorum; start what is down, or, %s\ncause: %w",
				condition.RecoverHint, err)
		}
		for id, n := range v.Nodes {
			if n.Name == replaces && !n.Removed {
				old = id
			}
		}
		if old == 0 {
			return admin.Token{}, oerr.Errorf("admin.token", oerr.InvalidArgument, "replace: no node is called %q (admin info lists them)", replaces)
		}
		if err := s.CanReplace(ctx, v, old); err != nil {
			return admin.Token{}, err
		}
	}
	if ttl <= 0 {
		ttl = s.deps.TokenTTL
	}
	now := time.Now()
	t, err := cluster.NewJoinToken(ctx, s.deps.Source, now, ttl, old)
	if err != nil {
		return admin.Token{}, err
	}
	return admin.Token{Token: t.Text(), Expires: now.Add(ttl)}, nil
}
