package kms

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/sse"
)

// maxStoreTime exceeds the time for which a node tries to store a new bucket key.
const maxStoreTime = 3 * time.Minute

// Keyring implements sse.KMS for the master keys that group 0 lists.
//
// Each node has its own key file or Vault address. A node with a wrong one could wrap a new bucket
// key and acknowledge objects that no other node can read. So group 0 stores a check value for each
// name: a random key, wrapped. The invariant: a node wraps a new key only after it has unwrapped
// the current check value. With a key file it also uses that value's version, so a line that only
// some nodes have is not used before Advance.
type Keyring struct {
	backend  Backend // nil if the node has none
	source   cluster.Source
	storing  sync.Map // has a context for each Generate whose key may be about to be stored
	failures atomic.Uint64
}

// NewKeyring returns a keyring. With a nil backend, its errors say how to configure one.
func NewKeyring(backend Backend, source cluster.Source) *Keyring {
	return &Keyring{backend: backend, source: source}
}

// Configured reports whether the node has a backend.
func (r *Keyring) Configured() bool { return r.backend != nil }

// Failures returns the number of failed Generate and Unwrap calls.
func (r *Keyring) Failures() uint64 { return r.failures.Load() }

// count notes a failure, unless the caller cancelled the call.
func (r *Keyring) count(ctx context.Context, err *error) {
	if *err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		r.failures.Add(1)
	}
}

// Generate implements sse.KMS. The caller must store the wrapped key under ctx, and then cancel it.
func (r *Keyring) Generate(ctx context.Context, name string) (_ sse.Key, _ []byte, err error) {
	defer r.count(ctx, &err)
	ctx, cancel := context.WithTimeout(ctx, maxStoreTime)
	r.storing.Store(ctx, nil)
	context.AfterFunc(ctx, func() {
		cancel()
		r.storing.Delete(ctx)
	})
	version, err := r.Verify(ctx, name)
	if err != nil {
		return sse.Key{}, nil, err
	}
	return r.backend.generate(ctx, name, version)
}

// Settle waits until the keys generated so far are stored or given up. A rotation would otherwise
// miss a key that was wrapped before Advance and stored after the scan.
func (r *Keyring) Settle(ctx context.Context) error {
	for call := range r.storing.Range {
		select {
		case <-call.(context.Context).Done():
		case <-ctx.Done():
			return oerr.Errorf("kms.settle", oerr.Unavailable, "a new bucket key is still being stored")
		}
	}
	return nil
}

// Unwrap implements sse.KMS. It refuses a named key that was removed.
func (r *Keyring) Unwrap(ctx context.Context, name string, wrapped []byte) (_ sse.Key, err error) {
	defer r.count(ctx, &err)
	if r.backend == nil {
		return sse.Key{}, notConfigured()
	}
	if name != sse.DefaultKeyName && r.source.View().MasterKeys[name] == nil {
		if _, err := r.current(ctx, name); err != nil {
			return sse.Key{}, err
		}
	}
	return r.backend.unwrap(ctx, name, wrapped)
}

// Rewrap implements sse.KMS.
func (r *Keyring) Rewrap(ctx context.Context, name string, wrapped []byte) ([]byte, error) {
	key, err := r.current(ctx, name)
	if err != nil {
		return nil, err
	}
	return r.backend.rewrap(ctx, name, Version([]byte(key.Check)), wrapped)
}

// Verify returns a key's version in use, if this node has it. The first call for the default key
// makes this node's key the cluster's.
func (r *Keyring) Verify(ctx context.Context, name string) (version string, _ error) {
	key, err := r.current(ctx, name)
	if err != nil {
		return "", err
	}
	_, err = r.backend.unwrap(ctx, name, []byte(key.Check))
	return Version([]byte(key.Check)), err
}

func (r *Keyring) current(ctx context.Context, name string) (*cluster.MasterKey, error) {
	if r.backend == nil {
		return nil, notConfigured()
	}
	v, err := r.source.Sync(ctx)
	if err != nil {
		return nil, fail(oerr.KMSUnavailable, err, "this node cannot read the list of master keys")
	}
	if err := v.Require(format.Encryption, "encryption"); err != nil {
		return nil, err
	}
	if v.MasterKeys[name] == nil && name == sse.DefaultKeyName {
		if err := r.create(ctx, name, ""); err != nil && !oerr.Is(err, oerr.Conflict) {
			return nil, err
		}
		if v, err = r.source.Sync(ctx); err != nil {
			return nil, err
		}
	}
	if key := v.MasterKeys[name]; key != nil {
		return key, nil
	}
	return nil, fail(oerr.KMSRefused, nil, "there is no master key %.80q: see objstore admin kms status", name)
}

func notConfigured() error {
	return fail(oerr.KMSRefused, nil, "this node has no master key: set OBJ_KMS_KEY_FILE or OBJ_KMS_VAULT_URL")
}

// Add lists a named key. Vault must have it already.
func (r *Keyring) Add(ctx context.Context, name string) error {
	if err := cluster.ValidateMasterKeyName(name); err != nil {
		return err
	}
	version, err := r.Verify(ctx, sse.DefaultKeyName)
	if err != nil || name == sse.DefaultKeyName {
		return err
	}
	return r.create(ctx, name, version)
}

func (r *Keyring) create(ctx context.Context, name, version string) error {
	_, check, err := r.backend.generate(ctx, name, version)
	if err != nil {
		return err
	}
	return r.replace(ctx, &cluster.MasterKey{Name: name}, check)
}

// Remove takes a key off the list. Add undoes it.
func (r *Keyring) Remove(ctx context.Context, key *cluster.MasterKey) error {
	return r.replace(ctx, key, nil)
}

// Newest returns the newest version of a key that this node has. It fails unless the node also has
// the version in use.
func (r *Keyring) Newest(ctx context.Context, key *cluster.MasterKey) (string, error) {
	check, err := r.renew(ctx, key, "")
	return Version(check), err
}

// Advance puts a version into use. The caller has made sure that every node has it.
func (r *Keyring) Advance(ctx context.Context, key *cluster.MasterKey, version string) error {
	check, err := r.renew(ctx, key, version)
	if err != nil {
		return err
	}
	return r.replace(ctx, key, check)
}

// renew wraps a key's check value with another version, and tests the result.
func (r *Keyring) renew(ctx context.Context, key *cluster.MasterKey, version string) ([]byte, error) {
	if r.backend == nil {
		return nil, notConfigured()
	}
	check, err := r.backend.rewrap(ctx, key.Name, version, []byte(key.Check))
	if err == nil {
		_, err = r.backend.unwrap(ctx, key.Name, check)
	}
	return check, err
}

func (r *Keyring) replace(ctx context.Context, old *cluster.MasterKey, check []byte) error {
	change := &cluster.MasterKeyChange{MasterKey: cluster.MasterKey{Name: old.Name, Check: cluster.Bytes(check)}, Old: old.Check}
	if old.Name == sse.DefaultKeyName && old.Check != "" {
		former := append(slices.Clone(old.Former), Version([]byte(old.Check)))
		change.Former = former[max(0, len(former)-cluster.MaxFormerVersions):]
	}
	res, err := r.source.Exec(ctx, &cluster.Command{Op: cluster.OpSetMasterKey, RequestID: ident.New(), MasterKey: change})
	if err != nil {
		return err
	}
	return res.Err()
}
