package cluster

import (
	"objstore/cluster/pki"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// Seal stores a secret in a target that no view holds yet. The secret opens only in that cluster,
// and only while the target has the same name and URL.
func (t *Target) Seal(g pki.Generation, cluster ident.ID, secret SecretString) error {
	key, err := t.deriveKey(g.SealKey)
	if err != nil {
		return err
	}
	sealed, err := pki.Seal(key, cluster, []byte(secret))
	t.Sealed, t.SealedUnder = Bytes(sealed), g.Number
	return err
}

// OpenSecret undoes Seal. The error is Unavailable if this node lacks the seal key, and
// PreconditionFailed if the secret is lost.
func (t *Target) OpenSecret(keys pki.Keyring, cluster ident.ID) (SecretString, error) {
	const op = "cluster.open_target"
	if secret, ok := t.unseal(keys.SealKeys(), cluster); ok {
		return secret, nil
	}
	if t.Sealed != "" && !keys.Has(t.SealedUnder) {
		return "", oerr.Errorf(op, oerr.Unavailable, "the secret of target %s is sealed with key generation %d, but this node has %d",
			t.Name, t.SealedUnder, keys.Current.Number)
	}
	return "", oerr.Errorf(op, oerr.PreconditionFailed,
		"the secret of target %s cannot be read: give its URL and key again with objstore admin target set", t.Name)
}

func (t *Target) deriveKey(sealKey []byte) ([]byte, error) {
	return pki.DeriveKey(sealKey, pki.PurposeTarget, t.Name+" "+t.URL)
}

func (t *Target) unseal(sealKeys [][]byte, cluster ident.ID) (SecretString, bool) {
	for _, sealKey := range sealKeys {
		if key, err := t.deriveKey(sealKey); err == nil {
			if secret, err := pki.Unseal(key, cluster, []byte(t.Sealed)); err == nil {
				return SecretString(secret), true
			}
		}
	}
	return "", false
}

// targetToReseal returns a target whose secret is under a replaced seal key, or nil.
func (v *View) targetToReseal() *Target {
	return firstMatch(v.Targets, func(t *Target) bool { return t.Sealed != "" && t.SealedUnder != v.Rotation.Generation })
}

// resealTarget returns the command that seals t's secret with g. It carries t's revision, so it
// cannot undo a change that an administrator makes meanwhile.
func resealTarget(t Target, keys pki.Keyring, g pki.Generation, cluster ident.ID) (*Command, error) {
	secret, err := t.OpenSecret(keys, cluster)
	if err != nil {
		return nil, err
	}
	return &Command{Op: OpPutTarget, Target: &t}, t.Seal(g, cluster, secret)
}

// rekeyTargets is Rekey's work on targets. One whose secret is lost stays, so that it keeps its
// users and its buckets keep their backlogs until the secret is given again.
func (s *State) rekeyTargets(k Rekeying) (lost []string, err error) {
	for _, name := range sortedKeys(s.view.Targets) {
		t := *s.view.Targets[name]
		secret, ok := t.unseal(k.SealKeys, s.head.ClusterID)
		if !ok && k.Backup != nil {
			if old := k.Backup.Targets[name]; old != nil && old.SecretID == t.SecretID {
				secret, ok = old.unseal(k.SealKeys, s.head.ClusterID)
			}
		}
		if !ok {
			t.Sealed, lost = "", append(lost, name)
		} else if err := t.Seal(k.To, s.head.ClusterID, secret); err != nil {
			return nil, err
		}
		s.putTarget(&t)
	}
	return lost, nil
}
