package kms

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"objstore/cluster"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
)

// S3 clients retry a 503, usually through another node, and give up at a 400. So a node that lacks
// its key file, a line of it or a valid token answers KMSUnavailable. KMSRefused is for what every
// node would answer: a key that was removed, revoked or given up.

// lacks is the error for a version that this node does not have. The format takes the version.
func lacks(version, format string) error {
	return oerr.E("kms", oerr.KMSUnavailable, failure{public: "wrong master key: " + fmt.Sprintf(format, version), lacked: version})
}

// Definite reports whether a failure shows that this node cannot unwrap a key. An outage does not.
func Definite(err error) bool {
	f, _ := errors.AsType[failure](err)
	return f.lacked != "" || oerr.Is(err, oerr.KMSRefused)
}

// SetOwnFaults names the keys that fail on this node and work on another. Vault cannot tell that,
// if this node has a token with another policy. The caller must not change the slice afterwards.
func (r *Keyring) SetOwnFaults(names []string) { r.ownFaults.Store(&names) }

// attribute corrects the kind of a backend's error with what the cluster knows.
func (r *Keyring) attribute(name string, wrapped []byte, err error) error {
	f, ok := errors.AsType[failure](err)
	switch own := r.ownFaults.Load(); {
	case !ok:
	case f.lacked != "" && (Abandoned(wrapped) || !expected(r.source.View(), f.lacked)):
		return oerr.E("kms", oerr.KMSRefused, f)
	case own != nil && (slices.Contains(*own, name) || slices.Contains(*own, sse.DefaultKeyName)):
		return oerr.E("kms", oerr.KMSUnavailable, f)
	}
	return err
}

// expected reports whether nodes should have a version. Removing the default key gives up all its versions.
func expected(v *cluster.View, version string) bool {
	for _, key := range v.MasterKeys {
		if Version([]byte(key.Check)) == version || slices.Contains(key.Former, version) {
			return true
		}
	}
	return v.MasterKeys[sse.DefaultKeyName] == nil // this node's copy of group 0 may be behind
}

// notConfigured is this node's fault only if the cluster has a master key.
func (r *Keyring) notConfigured() error {
	kind := oerr.KMSRefused
	if len(r.source.View().MasterKeys) > 0 {
		kind = oerr.KMSUnavailable
	}
	return fail(kind, nil, "this node has no master key: set OBJ_KMS_KEY_FILE or OBJ_KMS_VAULT_URL")
}

// Failures returns the number of failed Generate and Unwrap calls.
func (r *Keyring) Failures() uint64 { return r.failures.Load() }

// TakeFailure reports whether a Generate or Unwrap failed for a key since the last call for that key.
func (r *Keyring) TakeFailure(name string) bool {
	_, failed := r.failed.LoadAndDelete(name)
	return failed
}

// count notes a failure, unless the caller cancelled the call.
func (r *Keyring) count(ctx context.Context, name string, err *error) {
	if *err == nil || errors.Is(ctx.Err(), context.Canceled) {
		return
	}
	r.failures.Add(1)
	if r.source.View().MasterKeys[name] != nil {
		r.failed.Store(name, nil)
	}
}
