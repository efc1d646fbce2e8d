// Package masterkey serves objstore admin kms, and watches whether this node can use its master key.
//
//	service.go  the status, and adding and removing keys
//	peers.go    what all nodes are asked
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
	deps    Deps
	probing chan struct{} // admits one probe, which leaves most connections to Vault for S3 requests
	problem atomic.Value  // string; see Problem
}

// New returns a service. Run keeps Problem current.
func New(deps Deps) *Service {
	s := &Service{deps: deps, probing: make(chan struct{}, 1)}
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

// KMSStatus implements admin.KeyManager.
func (s *Service) KMSStatus(ctx context.Context) (admin.KMSStatus, error) {
	v, err := s.view(ctx)
	if err != nil {
		return admin.KMSStatus{}, err
	}
	return s.status(ctx, s.survey(ctx, v))
}

func (s *Service) status(ctx context.Context, nodes survey) (admin.KMSStatus, error) {
	uses, err := s.countBuckets(ctx)
	if err != nil {
		return admin.KMSStatus{}, err
	}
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
	return status, nil
}

// InUse names every version of a master key that the cluster needs. It works without the keys.
func (s *Service) InUse(ctx context.Context) ([]string, error) {
	uses, err := s.countBuckets(ctx)
	return kms.Labels(s.deps.Source.View(), uses), err
}

// countBuckets counts the bucket keys by master key and version.
func (s *Service) countBuckets(ctx context.Context) (map[string]map[string]int, error) {
	uses := map[string]map[string]int{}
	for key, err := range s.deps.Buckets.BucketKeys(ctx) {
		if err != nil {
			return nil, err
		}
		if uses[key.Name] == nil {
			uses[key.Name] = map[string]int{}
		}
		uses[key.Name][kms.Version(key.Wrapped)]++
	}
	return uses, nil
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
		if uses, err := s.countBuckets(ctx); err != nil {
			return err
		} else if len(uses[name]) > 0 {
			return oerr.Errorf(op, oerr.Conflict, "buckets need master key %s to read their objects: delete them, or pass --force", name)
		}
	}
	return s.deps.Keyring.Remove(ctx, key)
}
