package control

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/admin"
	"objstore/admin/metrics"
	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/iam"
	"objstore/iam/oidc"
	"objstore/internal/base/medianclock"
	"objstore/internal/edge/forwarded"
	"objstore/internal/ident"
	"objstore/internal/wire"
	"objstore/metadata"
	"objstore/metadata/host"
	"objstore/node/internal/health/condition"
	"objstore/node/internal/health/outlier"
	"objstore/node/internal/membership/startguard"
	"objstore/node/internal/network/transport"
	"objstore/node/internal/storage/drives"
	"objstore/node/internal/storage/folder"
	"objstore/node/internal/storage/replicas"
	"objstore/object"
	"objstore/repair"
	"objstore/shard"
)

// Members reports which nodes seem to be up, and whether this one has registered.
type Members interface {
	Alive(ident.Node) bool
	Liveness(ident.Node) (alive, known bool)
	Registered() bool
}

// Drives is the node's drives.
type Drives interface {
	Status() (drives []admin.DriveInfo, warnings []string)
	Open() []folder.Folder
	Format() uint32                 // the highest among the data folders
	RaiseFormat(level uint32) error // of all data folders, durably
	CheckWritable(ctx context.Context) error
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
	QueryByID(ctx context.Context, bucket ident.ID, q *metadata.Query) (*metadata.Answer, error)
	GroupQuery(ctx context.Context, g ident.Group, q *metadata.Query) (*metadata.Answer, error)
}

// Backlogs describes what replication and notifications have yet to deliver.
type Backlogs interface {
	Delivering() bool // on this node
	Summary(context.Context, *cluster.View) condition.Backlogs
}

// Deps is what a Service needs. Every field is required.
type Deps struct {
	Self         ident.Node
	StartID      ident.ID
	Version      string        // of this binary
	Scheme       string        // of the admin ports, such as "http://"
	DevDir       string        // See condition.Input.
	TokenTTL     time.Duration // the default
	RebuildAfter time.Duration // OBJ_REBUILD_AFTER
	BackupMaxAge time.Duration // OBJ_BACKUP_MAX_AGE
	Source       cluster.Source
	Caller       wire.Caller // must reach this node too
	Router       Router
	Members      Members
	Replicas     Replicas
	Drives       Drives
	Tasks        *drives.Tasks
	Store        shard.Endpoint // this node's
	Dialer       shard.Dialer
	Pool         *shard.Pool
	Engine       *object.Engine
	Repair       *repair.Worker
	Progress     func(context.Context) (repair.MoveProgress, error)
	StaleKeys    func() error           // fails while the node refuses S3 requests because it cannot reach group 0
	UserName     func(id string) string // "" if no user has the canonical ID
	RDMA         func() (info admin.RDMAInfo, on bool)
	S3RDMA       func() admin.S3RDMAInfo
	Links        func() []transport.Link
	Slow         func() []outlier.Slow
	Scrub        func() string // why the scrub is behind
	Twins        func() []startguard.Twin
	S3Failing    func() int
	S3Throttled  func() int
	ClientFaults func() int
	Proxies      func() []forwarded.Warning
	KeyProblem   func() string // why this node cannot use the default master key, or ""
	Sealing      func() condition.Sealing
	NamedKeys    func() (problems map[string]string)
	KeyReady     func() error // fails while other nodes should serve in place of this one
	Providers    func() map[string]oidc.Outage
	Backlogs     Backlogs
	Preflight    func() condition.Preflight
	Keyring      func() pki.Keyring
	Clock        *medianclock.Clock
	Metrics      prometheus.Gatherer
	Log          *slog.Logger
}

// Service implements the parts of server.Deps for the cluster, objects, drives, buckets, scaling and upgrades.
type Service struct {
	policies iam.Reviewer

	deps          Deps
	pending, lost atomic.Int64                        // the repair rows of the groups that this node leads, as last counted
	health        atomic.Pointer[metrics.HealthStats] // nil unless this node leads group 0
	survey        atomic.Pointer[condition.Input]     // the last one
	usage         atomic.Pointer[savedUsage]          // the last complete count by profile
	counts        chan counted                        // holds the latest count of unreadable objects, except while it is used or renewed
	gathering     sync.Mutex                          // admits one copy of all metrics, which takes megabytes
}

// New returns a service. Run keeps its metrics current.
func New(deps Deps) *Service {
	s := &Service{deps: deps, counts: make(chan counted, 1)}
	s.counts <- counted{}
	return s
}

// Serve registers the calls that other nodes make.
func (s *Service) Serve(handle func(wire.Method, wire.Role, wire.Handler)) {
	handle(wire.MethodAdmin, wire.RoleNode, s.handleAdmin)
	handle(wire.MethodAddDrive, wire.RoleNode, s.handleAddDrive)
	handle(wire.MethodVersion, wire.RoleNode, s.handleVersion)
	handle(wire.MethodRaiseFolders, wire.RoleNode, s.handleRaiseFolders)
}

// exec proposes a command to group 0.
func (s *Service) exec(ctx context.Context, cmd *cluster.Command) error {
	cmd.RequestID = ident.New()
	_, err := s.deps.Source.Exec(ctx, cmd)
	return err
}
