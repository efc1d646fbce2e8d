package cluster

import (
	"context"
	"crypto/sha256"
	"errors"

	"objstore/cluster/pki"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// resealBatch is the number of access keys in one OpResealKeys. The largest make 100 KiB.
const resealBatch = 128

// ResealedKey is the secret of an access key, sealed with the seal key in use.
type ResealedKey struct {
	AccessKey string `json:"access_key"`
	// Old is the SHA-256 of the sealed secret that this one replaces. A key that was deleted and created
	// again meanwhile has another, and keeps its secret.
	Old    Bytes `json:"old"`
	Sealed Bytes `json:"sealed"`
}

func (c *Credential) sealedHash() Bytes {
	sum := sha256.Sum256([]byte(c.Sealed))
	return Bytes(sum[:])
}

func (v *View) needsReseal(c *Credential) bool {
	return c.Sealed == "" || c.SealedUnder != v.Rotation.Generation
}

// NeedsReseal reports whether group 0 holds a secret in plaintext or under a replaced seal key.
func (v *View) NeedsReseal() bool {
	for _, c := range v.Keys {
		if v.needsReseal(c) {
			return true
		}
	}
	return len(v.Secrets().GossipKey) > 0 || v.targetToReseal() != nil
}

// OpenSecretWith is OpenSecret with any of a node's seal keys. The error is Unavailable if the node
// no longer has the right one, which means that its copy of group 0 is behind.
func (c *Credential) OpenSecretWith(keys pki.Keyring, cluster ident.ID) (secret SecretString, err error) {
	for _, key := range keys.SealKeys() {
		if secret, err = c.OpenSecret(key, cluster); err == nil {
			return secret, nil
		}
	}
	if !keys.Has(c.SealedUnder) {
		return "", oerr.Errorf("cluster.open_secret", oerr.Unavailable, "the secret is sealed with key generation %d, but this node has %d",
			c.SealedUnder, keys.Current.Number)
	}
	return "", err
}

// Reseal seals the secrets of access keys and targets with the seal key in use, and removes the gossip key from
// group 0: each node has it in its credentials. It may be interrupted and repeated.
func Reseal(ctx context.Context, src Source, creds *pki.Credentials) error {
	const op = "cluster.reseal"
	v, err := src.Sync(ctx)
	for ; err == nil && v.NeedsReseal(); v = src.View() {
		var cmd *Command
		if cmd, err = resealCommand(v, creds.Keyring()); err == nil {
			_, err = Exec(ctx, src, cmd)
			if cmd.Op == OpPutTarget && oerr.Is(err, oerr.Conflict) { // the target was changed meanwhile
				_, err = src.Sync(ctx)
			}
		}
		err = errors.Join(err, ctx.Err())
	}
	return oerr.Wrap(op, err)
}

// resealCommand returns the next batch.
func resealCommand(v *View, keys pki.Keyring) (*Command, error) {
	const op = "cluster.reseal"
	g := keys.Find(v.Rotation.Generation)
	if g == nil {
		return nil, oerr.Errorf(op, oerr.Unavailable, "this node does not have key generation %d", v.Rotation.Generation)
	}
	if t := v.targetToReseal(); t != nil {
		return resealTarget(*t, keys, *g, v.ClusterID)
	}
	cmd := &Command{Op: OpResealKeys, KeyGeneration: g.Number}
	for _, c := range v.Keys {
		if !v.needsReseal(c) {
			continue
		}
		secret, err := c.OpenSecretWith(keys, v.ClusterID)
		if err != nil {
			return nil, oerr.Errorf(op, oerr.PreconditionFailed, "cannot read the secret of access key %s; remove that key: %w", c.AccessKey, err)
		}
		sealed, err := sealSecret(g.SealKey, v.ClusterID, c.AccessKey, string(secret))
		if err != nil {
			return nil, err
		}
		cmd.Resealed = append(cmd.Resealed, ResealedKey{AccessKey: c.AccessKey, Old: c.sealedHash(), Sealed: sealed})
		if len(cmd.Resealed) == resealBatch {
			break
		}
	}
	return cmd, nil
}

func (s *State) applyResealKeys(cmd *Command) CommandResult {
	if s.head.Format < format.KeyRotation {
		return refuse(oerr.NotImplemented, "%s needs cluster format level %d", cmd.Op, format.KeyRotation)
	}
	if cmd.KeyGeneration != s.view.Rotation.Generation {
		return refuse(oerr.Conflict, "reseal keys: read generation %d, but %d is in use", cmd.KeyGeneration, s.view.Rotation.Generation)
	}
	for _, k := range cmd.Resealed {
		if k.Sealed == "" || len(k.Sealed) > maxSealed {
			return refuse(oerr.InvalidArgument, "an access key needs a sealed secret of 1 to %d bytes", maxSealed)
		}
	}
	for _, k := range cmd.Resealed {
		if c := s.view.Keys[k.AccessKey]; c != nil && c.sealedHash() == k.Old {
			row := c.row()
			row.Secret = ""
			row.Sealed = k.Sealed
			row.SealedUnder = cmd.KeyGeneration
			s.putCredential(row)
		}
	}
	if len(s.secret.GossipKey) > 0 {
		s.secret.GossipKey = nil
		s.put(keySecret, s.secret)
	}
	return CommandResult{}
}
