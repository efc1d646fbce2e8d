// Package masterkey serves objstore admin kms, and watches whether this node can use its master keys.
//
// Deleting a version of a master key that a bucket still needs loses objects, so a version is named as
// retirable only on proof (status.go). It must also still be in the key file, or be accepted by Vault
// for a dummy ciphertext. Otherwise the record of last year's rotation would pass for the success of
// one that found no new key.
//
// A bucket key whose master key is gone must not block rotations forever. Whether it is in use is found
// by searching its bucket, because a count for each key would change every write and the format of
// spans. Giving it up only marks its wrapped form, which needs no new Raft command, and it still
// decrypts if the master key returns. It encrypts again only after a rotation has removed the mark,
// because its version may have been named as retirable.
//
// A node must tell its own fault, which clients should retry elsewhere, from a revocation. Vault gives
// a token with a wrong policy the same answer as a revoked key, so a node whose key fails asks the
// others to try it at that moment. Their last periodic check could be older than the outage, and would
// send all traffic to the node that notices last.
//
//	service.go  adding and removing keys
//	status.go   the status, and which versions may be deleted
//	lost.go     bucket keys that cannot be unwrapped
//	peers.go    what all nodes are asked
//	buckets.go  passes over all bucket keys
//	rotate.go   rotation
//	watch.go    the periodic check, the node's readiness, log messages and metrics
package masterkey

import (
	"context"
	"iter"
	"log/slog"
	"strings"
	"sync/atomic"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/keys/kms"
	"objstore/metadata"
)

// Buckets has the bucket keys of the whole cluster.
type Buckets interface {
	BucketKeys(context.Context) iter.Seq2[metadata.BucketKey, error]
	RewrapBucketKey(context.Context, metadata.BucketKey) error
	SetWrapping(ctx context.Context, old metadata.BucketKey, wrapped []byte) error
	BucketKeyUsed(context.Context, metadata.BucketKey) (bool, error)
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

// Service implements server.KeyManager. It is safe for concurrent use.
type Service struct {
	deps Deps
	// These admit one probe and one status, which leaves connections to Vault for S3 requests.
	probing, checking turn
	health            atomic.Pointer[health]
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
	s.health.Store(new(health))
	return s
}

// InUse names every version of a master key that the cluster needs. It works without the keys.
func (s *Service) InUse(ctx context.Context) ([]string, error) {
	buckets, err := s.countBuckets(ctx, nil)
	return kms.Labels(s.deps.Source.View(), buckets.uses), err
}

// AddMasterKey implements server.KeyManager.
func (s *Service) AddMasterKey(ctx context.Context, name string) error {
	if err := s.deps.Keyring.Add(ctx, name); err != nil {
		return oerr.Errorf("kms.add", oerr.KindOf(err), "%s", kms.Explain(err))
	}
	return nil
}

// RemoveMasterKey implements server.KeyManager.
func (s *Service) RemoveMasterKey(ctx context.Context, name string, force bool) error {
	const op = "kms.remove"
	v, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return err
	}
	row := v.MasterKeys[name]
	if row == nil {
		return oerr.Errorf(op, oerr.NoSuchEntity, "there is no master key %.80q: see objstore admin kms status", name)
	}
	if name == sse.DefaultKeyName {
		if err := s.checkReplaceable(ctx, v, row); err != nil {
			return err
		}
	}
	if force {
		return s.deps.Keyring.Remove(ctx, row)
	}
	keys, err := s.keysUnder(ctx, name)
	if err != nil {
		return err
	}
	var buckets []string
	unused, v := s.unused(ctx, keys), s.deps.Source.View()
	for _, key := range keys {
		if b := v.ByID[key.Bucket]; b != nil && !unused[key.ID] && !kms.Abandoned(key.Wrapped) {
			buckets = append(buckets, b.Name)
		}
	}
	if len(buckets) > 0 {
		return oerr.Errorf(op, oerr.Conflict, "these buckets use master key %s, or could not be searched in time: %s; "+
			"pass --force to make what they encrypted with it unreadable", name, strings.Join(shorten(buckets), ", "))
	}
	return s.deps.Keyring.Remove(ctx, row)
}

// checkReplaceable guards the removal of the default key, after which the cluster adopts the key of
// whichever node comes first. One node with a wrong key must not displace the right one.
func (s *Service) checkReplaceable(ctx context.Context, v *cluster.View, row *cluster.MasterKey) error {
	if nodes := s.survey(ctx, v, nil); nodes.usable[row.Name] && nodes.newest[row.Name] == "" {
		return oerr.Errorf("kms.remove", oerr.Conflict, "master key %s is not lost, because some nodes can use it; fix the others: %s",
			row.Name, strings.Join(shorten(nodes.problems), "; "))
	}
	return nil
}

func (s *Service) keysUnder(ctx context.Context, name string) (keys []metadata.BucketKey, _ error) {
	for key, err := range s.deps.Buckets.BucketKeys(ctx) {
		if err != nil {
			return nil, err
		}
		if key.Name == name {
			keys = append(keys, key)
		}
	}
	return keys, nil
}
