package kms

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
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
	backend Backend // nil if the node has none
	source  cluster.Source
	storing sync.Map // has a context for each Generate or Add whose key may be about to be stored

	failures  atomic.Uint64
	failed    sync.Map // has the names of listed keys; see TakeFailure
	ownFaults atomic.Pointer[[]string]
}

// NewKeyring returns a keyring. With a nil backend, its errors say how to configure one.
func NewKeyring(backend Backend, source cluster.Source) *Keyring {
	return &Keyring{backend: backend, source: source}
}

// Configured reports whether the node has a backend.
func (r *Keyring) Configured() bool { return r.backend != nil }

// Generate implements sse.KMS. The caller must store the wrapped key under ctx, and then cancel it.
func (r *Keyring) Generate(ctx context.Context, name string) (_ sse.Key, _ []byte, err error) {
	defer r.count(ctx, name, &err)
	ctx, _ = r.track(ctx)
	version, err := r.Verify(ctx, name)
	if err != nil {
		return sse.Key{}, nil, err
	}
	key, wrapped, err := r.backend.generate(ctx, name, version)
	return key, wrapped, r.attribute(name, nil, err)
}

// track makes Settle wait for the end of the returned context.
func (r *Keyring) track(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, maxStoreTime)
	r.storing.Store(ctx, nil)
	context.AfterFunc(ctx, func() {
		cancel()
		r.storing.Delete(ctx)
	})
	return ctx, cancel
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
	defer r.count(ctx, name, &err)
	if r.backend == nil || (name != sse.DefaultKeyName && r.source.View().MasterKeys[name] == nil) {
		if _, err := r.current(ctx, name); err != nil {
			return sse.Key{}, err
		}
	}
	key, err := r.backend.unwrap(ctx, name, unmarked(wrapped))
	return key, r.attribute(name, wrapped, err)
}

// Rewrap implements sse.KMS. The result is not marked as abandoned.
func (r *Keyring) Rewrap(ctx context.Context, name string, wrapped []byte) ([]byte, error) {
	key, err := r.current(ctx, name)
	if err != nil {
		return nil, err
	}
	next, err := r.backend.rewrap(ctx, name, Version([]byte(key.Check)), unmarked(wrapped))
	return next, r.attribute(name, wrapped, err)
}

// RewrapRemoved wraps a bucket key of a removed name with the key file's version in use, and tests
// the result. The name stays revoked, and Add still undoes that after the old line is gone.
func (r *Keyring) RewrapRemoved(ctx context.Context, name string, wrapped []byte) ([]byte, error) {
	version, err := r.Verify(ctx, sse.DefaultKeyName)
	if err != nil {
		return nil, err
	}
	return r.rewrapAndTest(ctx, name, version, wrapped)
}

// Verify returns a key's version in use, if this node has it. The first call for the default key
// makes this node's key the cluster's.
func (r *Keyring) Verify(ctx context.Context, name string) (version string, _ error) {
	key, err := r.current(ctx, name)
	if err != nil {
		return "", err
	}
	return Version([]byte(key.Check)), r.Check(ctx, key)
}

// Check fails unless this node can use a listed key's version in use.
func (r *Keyring) Check(ctx context.Context, key *cluster.MasterKey) error {
	if r.backend == nil {
		return r.notConfigured()
	}
	_, err := r.backend.unwrap(ctx, key.Name, []byte(key.Check))
	return r.attribute(key.Name, nil, err)
}

// current returns a key's row. It fails without a backend.
func (r *Keyring) current(ctx context.Context, name string) (*cluster.MasterKey, error) {
	v, err := r.source.Sync(ctx)
	if err != nil {
		return nil, fail(oerr.KMSUnavailable, err, "this node cannot read the list of master keys")
	}
	if r.backend == nil && (v.MasterKeys[name] != nil || name == sse.DefaultKeyName || len(v.MasterKeys) == 0) {
		return nil, r.notConfigured()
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

// Add lists a named key. Vault must have it already.
func (r *Keyring) Add(ctx context.Context, name string) error {
	if err := cluster.ValidateMasterKeyName(name); err != nil {
		return err
	}
	ctx, cancel := r.track(ctx)
	defer cancel()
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
		return nil, r.notConfigured()
	}
	return r.rewrapAndTest(ctx, key.Name, version, []byte(key.Check))
}

func (r *Keyring) rewrapAndTest(ctx context.Context, name, version string, wrapped []byte) ([]byte, error) {
	next, err := r.backend.rewrap(ctx, name, version, wrapped)
	if err == nil {
		_, err = r.backend.unwrap(ctx, name, next)
	}
	return next, err
}

func (r *Keyring) replace(ctx context.Context, old *cluster.MasterKey, check []byte) error {
	change := &cluster.MasterKeyChange{Name: old.Name, Check: cluster.Bytes(check), Old: old.Check}
	if old.Check != "" {
		former := append(slices.Clone(old.Former), Version([]byte(old.Check)))
		change.Former = former[max(0, len(former)-cluster.MaxFormerVersions):]
	}
	res, err := r.source.Exec(ctx, &cluster.Command{Op: cluster.OpSetMasterKey, RequestID: ident.New(), MasterKey: change})
	if err != nil {
		return err
	}
	return res.Err()
}
