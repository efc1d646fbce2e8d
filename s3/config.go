package s3

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"objstore/iam"
	"objstore/iam/audit"
	"objstore/internal/edge/top"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/object"
	"objstore/s3/rdma"
)

// Limits of the edge. Sizes in bytes.
const (
	MaxPutSize     = 5 << 30 // one PUT, one part, one copy: S3's limit
	MinPartSize    = 5 << 20 // every part but the last: S3's limit
	MaxHeaderBytes = 32 << 10
	MaxDeleteKeys  = 1000
	MaxDeleteXML   = 2 << 20
	MaxCompleteXML = 4 << 20 // 10,000 parts with SHA-256 checksums and white space
	MaxConfigXML   = 64 << 10
	MaxEmptyBody   = 64 << 10 // what a request that needs no body may send; it is read, verified and dropped

	DefaultMaxRequests = 1024
	DefaultIdleTimeout = 60 * time.Second
	DefaultRegion      = "us-east-1"

	maxDrain = 16 << 20 // of a refused body that is read all the same, so that its sender gets to see the answer

	deleteWorkers = 16        // keys of one DeleteObjects in flight
	writePiece    = 128 << 10 // a body is written in pieces of at least this size, each under its own deadline
	minRate       = 4 << 10   // bytes per second that a body has to move at on average, in either direction, after the idle time
)

// Config is what an operator may set.
type Config struct {
	Region      string      // "" is us-east-1
	Domain      string      // with it, HOST = bucket.Domain is virtual-host style; "" is path style only
	HostID      string      // shown as x-amz-id-2: which node answered
	ClusterID   string      // Health checks state it, so that clients can tell two clusters apart.
	MaxRequests int         // requests that work at once, 3/4 of them for one user; more queue. 0 is DefaultMaxRequests
	RDMA        rdma.Config // requests that ask for RDMA
	FastETag    bool        // ETags of large bodies are no MD5 unless the client sent one (OBJ_S3_ETAG)
	// A client that moves no byte for this long is dropped, and one whose body has moved slower than 4 KiB/s on average
	// after this long. 0 is DefaultIdleTimeout.
	IdleTimeout time.Duration

	AnyRegion bool // accept every signing region and location constraint; Region is still the one reported
	SigV2     bool // accept Signature Version 2, except for RDMA
	RelaxedV4 bool // see auth.Config.RelaxedV4

	LifecycleDay time.Duration // the length of a day in lifecycle rules; 0 is 24 hours
	// LifecycleCacheBytes limits the memory of parsed lifecycle rules, to no less than 16 MiB.
	LifecycleCacheBytes int64

	// MemoryBytes is the budget that requests share for large bodies and answers, other than object data. 0 is 64 MiB.
	MemoryBytes int64
}

// Validate names every problem at once.
func (c *Config) Validate() error {
	var errs []error
	if c.MaxRequests < 0 {
		errs = append(errs, fmt.Errorf("s3: MaxRequests is %d, expected 0 or more", c.MaxRequests))
	}
	if c.MemoryBytes < 0 {
		errs = append(errs, fmt.Errorf("s3: MemoryBytes is %d, expected 0 or more", c.MemoryBytes))
	}
	if c.IdleTimeout < 0 {
		errs = append(errs, fmt.Errorf("s3: IdleTimeout is %v, expected 0 or more", c.IdleTimeout))
	}
	return errors.Join(errs...)
}

func (c *Config) fill() {
	if c.Region == "" {
		c.Region = DefaultRegion
	}
	if c.HostID == "" {
		c.HostID = "objstore"
	}
	if c.MaxRequests == 0 {
		c.MaxRequests = DefaultMaxRequests
	}
	if c.MemoryBytes == 0 {
		c.MemoryBytes = defaultMemoryBytes
	}
	if c.IdleTimeout == 0 {
		c.IdleTimeout = DefaultIdleTimeout
	}
}

// Buckets is the part of the engine that knows buckets.
type Buckets interface {
	CreateBucket(ctx context.Context, name, owner string) error
	CreateLockedBucket(ctx context.Context, name, owner string) error
	HeadBucket(ctx context.Context, name string) (object.BucketInfo, error)
	DeleteBucket(ctx context.Context, name string) error
	ListBuckets(ctx context.Context) ([]object.BucketInfo, error)
	BucketCount() int
}

// Settings is the part of the engine that knows a bucket's settings.
type Settings interface {
	BucketStatus(ctx context.Context, bucket string) (metadata.BucketStatus, error)
	ConfigureBucket(ctx context.Context, bucket string, setting metadata.Setting, settings metadata.BucketSettings) error
	ResolveEncryption(ctx context.Context, bucket string, asked object.Encryption) (object.Encryption, error)
	DefaultEncryption(ctx context.Context, bucket string) (metadata.DefaultEncryption, error)
	SetDefaultEncryption(ctx context.Context, bucket string, config metadata.DefaultEncryption) error
}

// Subscriptions is the part of the engine that tells notification targets, watchers and replicas
// of a bucket's changes.
type Subscriptions interface {
	SetNotifications(ctx context.Context, bucket string, subscribers []metadata.Subscriber) error
	ChangeLog(ctx context.Context, bucket string) (object.ChangeLog, error)
	Watch(ctx context.Context, bucket string, match func(*metadata.Change) bool) (*object.Watch, error)
	SetReplication(ctx context.Context, bucket string, rule *metadata.ReplicationRule, document []byte) error
	Replication(ctx context.Context, bucket string) (*metadata.ReplicationAnswer, error)
	BucketIdentity(ctx context.Context, bucket string) (string, error)
}

// Objects is the part of the engine that reads and writes objects. A zero version ID addresses the current version.
type Objects interface {
	Put(ctx context.Context, req *object.PutRequest) (object.PutResult, error)
	Copy(ctx context.Context, req *object.CopyRequest) (object.CopyResult, error)
	OpenVersion(ctx context.Context, bucket, key string, id metadata.VersionID, withBody bool, parts metadata.PartSelection) (*object.Object, error)
	OpenBatch(ctx context.Context, bucket string, entries []object.BatchEntry, withBody bool) (*object.Batch, error)
	DeleteVersion(ctx context.Context, req *object.DeleteRequest) (object.DeleteResult, error)
	UpdateVersion(ctx context.Context, req *object.UpdateRequest) (metadata.VersionID, error)
}

// Listings is the part of the engine that lists objects.
type Listings interface {
	List(ctx context.Context, req *object.ListRequest) (object.ListResult, error)
	ListVersions(ctx context.Context, req *object.ListVersionsRequest) (object.ListVersionsResult, error)
}

// Uploads is the part of the engine that knows multipart uploads.
type Uploads interface {
	CreateUpload(ctx context.Context, req *object.CreateUploadRequest) (ident.ID, error)
	Complete(ctx context.Context, req *object.CompleteRequest) (metadata.Version, error)
	AbortUpload(ctx context.Context, bucket, key string, id ident.ID) error
	ListParts(ctx context.Context, bucket, key string, id ident.ID, after, max int) (object.ListPartsResult, error)
	ListUploads(ctx context.Context, req *object.ListUploadsRequest) (object.ListUploadsResult, error)
}

// Parts is the part of the engine that stores parts.
type Parts interface {
	PutPart(ctx context.Context, req *object.PutPartRequest) (metadata.Part, error)
	CopyPart(ctx context.Context, req *object.CopyRequest) (object.CopyResult, error)
}

// Engine is all that a Handler needs of an *object.Engine.
type Engine interface {
	Buckets
	Settings
	Subscriptions
	Objects
	Listings
	Uploads
	Parts
}

// Unwell is why a check failed. Reason goes to the asker, who is not authenticated: it names no address, path or key.
type Unwell struct {
	Reason string
	Err    error // for the log; may be nil
}

func (u *Unwell) Error() string {
	if u.Err == nil {
		return u.Reason
	}
	return u.Reason + ": " + u.Err.Error()
}

// Unwrap returns the cause.
func (u *Unwell) Unwrap() error { return u.Err }

// Health answers /-/live, /-/ready and /-/cluster: nil is 200, an error is 503. What the error says goes to the log; the
// asker sees the Reason of an *Unwell.
type Health interface {
	// Serving is asked before every S3 request. An error refuses the request with 503, and an *Unwell says why.
	Serving(ctx context.Context) error
	Live(ctx context.Context) error
	Ready(ctx context.Context) error
	Cluster(ctx context.Context) error
	// ClusterReads answers MinIO's cluster/read probe.
	ClusterReads(ctx context.Context) error
	// MayStop answers /-/stop, where an error is 412.
	MayStop(ctx context.Context) error
}

// Metrics counts requests. Its methods must not block.
type Metrics interface {
	// ObserveRequest hears of each request once, after its last byte.
	ObserveRequest(op string, status int, code string, in, out int64, d time.Duration)
	// ObserveClientFault hears of a request, instead of ObserveRequest, if its client can have caused its 5xx.
	ObserveClientFault(op string, status int, in, out int64, d time.Duration)
	// ObserveReceived and ObserveSent hear of the object data in HTTP bodies while a request runs, so
	// that a long transfer shows as a steady rate.
	ObserveReceived(bytes int)
	ObserveSent(bytes int)
	// ObserveBatchEntries counts n entries of an answered batched GET that have this status.
	ObserveBatchEntries(status, n int)
	// ObserveRepeatedWrite hears of each request that got the outcome of an earlier one with its write ID.
	ObserveRepeatedWrite(op string)
}

// KeyGrants decides who may name a master key other than the default one.
type KeyGrants interface {
	// MayUseKey fails with oerr.PermissionDenied if the caller may not. who is nil for anonymous callers.
	MayUseKey(ctx context.Context, who *iam.Identity, name string) error
}

// Deps is what a Handler works with. The fields of the first group are required, and the others may be nil.
type Deps struct {
	Engine      Engine
	Authority   *iam.Authority // identifies and authorizes callers
	KeyGrants   KeyGrants
	Targets     Targets
	Replication ReplicationProber
	Health      Health
	Metrics     Metrics

	Logger      *slog.Logger // the access log: one line for each request
	RDMA        rdma.Server  // moves bodies over RDMA; nil declines them all
	ObserveRDMA rdma.Observe // hears of each request that asks for RDMA
	// ObserveStart is called at the start of each request that Metrics will hear of.
	ObserveStart func()
	Now          func() time.Time
	Audit        audit.Recorder
	// Top collects the busiest callers and the slowest requests.
	Top *top.Recorder
}

func (d *Deps) validate() error {
	var errs []error
	for _, dep := range []struct {
		name string
		set  bool
	}{
		{"Engine", d.Engine != nil}, {"Authority", d.Authority != nil}, {"KeyGrants", d.KeyGrants != nil}, {"Targets", d.Targets != nil},
		{"Replication", d.Replication != nil}, {"Health", d.Health != nil}, {"Metrics", d.Metrics != nil},
	} {
		if !dep.set {
			errs = append(errs, fmt.Errorf("s3: Deps.%s is nil", dep.name))
		}
	}
	return errors.Join(errs...)
}
