// Package masterkey serves objstore admin kms, and watches whether this node can use its master key.
//
//	service.go  the status, and adding and removing keys
//	peers.go    what all nodes are asked
//	buckets.go  passes over all bucket keys
//	rotate.go   rotation
//	watch.go    the periodic check, its log messages and metrics
package masterkey

import (
	"context"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/kms"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata"
)

// Buckets has the bucket keys of the whole cluster.
type Buckets interface {
	BucketKeys(context.Context) iter.Seq2[metadata.BucketKey, error]
	RewrapBucketKey(context.Context, metadata.BucketKey) error
}

// Caller reaches every node, including this one.
type Caller interface {
	Call(ctx context.Context, to ident.Node, method wire.Method, request []byte) ([]byte, error)
}

// Deps is what a Service needs. Every field is required.
type Deps struct {
	Keyring *kms.Keyring
	Source  cluster.Source
	Buckets Buckets
	Caller  Caller
	Leading func() bool // this node leads group 0
	Log     *slog.Logger
}

// Service implements admin.KeyManager. It is safe for concurrent use.
type Service struct {
	deps Deps
	// These admit one probe and one status, which leaves connections to Vault for S3 requests.
	probing, checking turn
	problem           atomic.Value // string; see Problem
}

// turn is a lock whose wait ends with a context.
type turn chan struct{}

func (t turn) take(ctx context.Context) error {
	select {
	case t <- struct{}{}:
		return nil
	case <-ctx.Done():
		return oerr.Errorf("kms.check", oerr.Busy, "another check of the master keys is still running")
	}
}

func (t turn) release() { <-t }

// New returns a service. Run keeps Problem current.
func New(deps Deps) *Service {
	s := &Service{deps: deps, probing: make(turn, 1), checking: make(turn, 1)}
	s.problem.Store("")
	return s
}

func (s *Service) view(ctx context.Context) (*cluster.View, error) {
	v, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return nil, err
	}
	return v, v.Require(format.Encryption, "encryption")
}

// KMSStatus implements admin.KeyManager. Check values alone would miss a restored bucket that needs
// a retired version. So every node tries one bucket key of each version, and this node tries all:
// a key that was recreated in Vault reuses its version numbers.
func (s *Service) KMSStatus(ctx context.Context) (status admin.KMSStatus, _ error) {
	if err := s.checking.take(ctx); err != nil {
		return status, err
	}
	defer s.checking.release()
	v, err := s.view(ctx)
	if err != nil {
		return status, err
	}
	buckets, err := s.countBuckets(ctx)
	if err != nil {
		return status, err
	}
	nodes := s.survey(ctx, v, buckets.samples)
	usable := func(key metadata.BucketKey) bool { return nodes.newest[key.Name] != "" }
	tried, err := s.eachKey(ctx, usable, func(ctx context.Context, key metadata.BucketKey) error {
		_, err := s.deps.Keyring.Unwrap(ctx, key.Name, key.Wrapped)
		return err
	})
	if err != nil {
		return status, err
	}
	status = s.describe(nodes, buckets.uses)
	status.Problems, status.Untried = append(status.Problems, tried.problems...), tried.left
	return status, nil
}

func (s *Service) describe(nodes survey, uses map[string]map[string]int) admin.KMSStatus {
	listed := s.deps.Source.View().MasterKeys
	names := slices.AppendSeq(slices.Collect(maps.Keys(uses)), maps.Keys(listed))
	slices.Sort(names)
	status := admin.KMSStatus{Keys: []admin.MasterKey{}, Problems: nodes.problems}
	for _, name := range slices.Compact(names) {
		key := admin.MasterKey{Name: name, Buckets: uses[name]}
		if row := listed[name]; row != nil {
			key.Version, key.Newest = kms.Version([]byte(row.Check)), nodes.newest[name]
		}
		status.Keys = append(status.Keys, key)
	}
	return status
}

// InUse names every version of a master key that the cluster needs. It works without the keys.
func (s *Service) InUse(ctx context.Context) ([]string, error) {
	buckets, err := s.countBuckets(ctx)
	return kms.Labels(s.deps.Source.View(), buckets.uses), err
}

// AddMasterKey implements admin.KeyManager.
func (s *Service) AddMasterKey(ctx context.Context, name string) error {
	if err := s.deps.Keyring.Add(ctx, name); err != nil {
		return oerr.Errorf("kms.add", oerr.KindOf(err), "%s", kms.Explain(err))
	}
	return nil
}

// RemoveMasterKey implements admin.KeyManager.
func (s *Service) RemoveMasterKey(ctx context.Context, name string, force bool) error {
	const op = "kms.remove"
	v, err := s.view(ctx)
	if err != nil {
		return err
	}
	key := v.MasterKeys[name]
	if key == nil {
		return oerr.Errorf(op, oerr.NoSuchEntity, "there is no master key %.80q: see objstore admin kms status", name)
	}
	if !force {
		if buckets, err := s.countBuckets(ctx); err != nil {
			return err
		} else if len(buckets.uses[name]) > 0 {
			return oerr.Errorf(op, oerr.Conflict, "buckets need master key %s to read their objects: delete them, or pass --force", name)
		}
	}
	return s.deps.Keyring.Remove(ctx, key)
}
