package server

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"objstore/admin"
	"objstore/internal/ident"
)

// Deps are the parts of a node that answer the routes. All are required. Their errors carry an
// oerr.Kind, and Unavailable says that too few nodes answered.
type Deps struct {
	Cluster
	ObjectInspector
	DriveManager
	Scaler
	Upgrader
	SpeedTester
	FabricChecker
	NodeReporter
	TrafficReporter
	BackupManager
	Recoverer
	KeyRotator
	KeyManager
	IdentityManager
	RoleManager
	RuleFinder
	BucketManager
	PolicyFinder
	TargetManager
	BacklogManager
}

func (d Deps) validate() error {
	var problems []error
	for field, value := range reflect.ValueOf(d).Fields() {
		if value.IsNil() {
			problems = append(problems, fmt.Errorf("admin: %s is nil", field.Name))
		}
	}
	return errors.Join(problems...)
}

// Cluster describes the members, and admits new ones.
type Cluster interface {
	// Info waits no longer than ctx for a node that does not answer. What is not known is said to be unknown.
	Info(ctx context.Context) (admin.Info, error)
	// NodeNames returns the names that errors and diagnostics add to the numbers of nodes.
	NodeNames() ident.NodeNames
	// Token makes a one-time join token. With replaces, a member's name, it is for the node that takes its place.
	Token(ctx context.Context, ttl time.Duration, replaces string) (admin.Token, error)
	// AbandonNode is Token for the replacement of a node that objects still need. Those objects are
	// lost when the token is used.
	AbandonNode(ctx context.Context, ttl time.Duration, name string) (admin.Token, error)
}

// ObjectInspector reports the condition of stored objects.
type ObjectInspector interface {
	// Object reads every shard of the current version, and queues repair of what it finds bad.
	Object(ctx context.Context, bucket, key string) (admin.ObjectReport, error)
	// ObjectVersion is Object for the version with this S3 version ID.
	ObjectVersion(ctx context.Context, bucket, key, versionID string) (admin.ObjectReport, error)
	// Lost returns one page of the objects that have lost shards. after is empty, or the previous page's Next.
	Lost(ctx context.Context, after string) (admin.LostReport, error)
}

// SpeedTester measures the network between nodes.
type SpeedTester interface {
	// Speed measures the shard transport between two nodes, one way, without touching a drive.
	Speed(ctx context.Context, req admin.SpeedRequest) (admin.SpeedResult, error)
}

// Upgrader is what the upgrade routes ask of a node.
type Upgrader interface {
	// UpgradeStatus asks every member for its version. A member that does not answer is reported with its error.
	UpgradeStatus(ctx context.Context) (admin.Upgrade, error)
	// FinalizeUpgrade raises the cluster's format level to Upgrade.Target. It may be repeated. If a member does not
	// answer or does not support the level, the error is PreconditionFailed and names it.
	FinalizeUpgrade(ctx context.Context) (admin.Upgrade, error)
}
