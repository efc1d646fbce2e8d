package cluster

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"objstore/cluster/pki"
)

// RevealedSecrets returns the secrets that still work and that an old drive reveals: one from before
// the last key rotation, or from before the sealing if no rotation has followed it. Such a drive is
// harmless only when both lists are empty.
//
// The access keys are sorted by user, with root's first. Disabled ones count, because they can be
// enabled again. The targets are sorted names. ring opens their secrets.
func (v *View) RevealedSecrets(ring pki.Keyring, now time.Time) (keys []*Credential, targets []string) {
	all := v.KeysWereUnsealed()
	for _, c := range v.Keys {
		expired := c.Expires != 0 && c.Expires <= now.UnixMilli()
		if !expired && (all || c.CreatedUnder < v.Rotation.Generation) {
			keys = append(keys, c)
		}
	}
	slices.SortFunc(keys, func(x, y *Credential) int {
		return strings.Compare(x.User+" "+x.AccessKey, y.User+" "+y.AccessKey)
	})
	for _, name := range sortedKeys(v.Targets) {
		t := v.Targets[name]
		if (all || t.CreatedUnder < v.Rotation.Generation) && v.mayHaveCredentials(t, ring) {
			targets = append(targets, name)
		}
	}
	return keys, targets
}

// mayHaveCredentials reports false only if the target's secret opens, and has nothing but a
// webhook's path. An old drive also reveals a secret that this node cannot open.
func (v *View) mayHaveCredentials(t *Target, ring pki.Keyring) bool {
	var fields map[string]string
	secret, err := t.OpenSecret(ring, v.ClusterID)
	if err != nil || json.Unmarshal([]byte(secret), &fields) != nil {
		return true
	}
	delete(fields, "path")
	return len(fields) > 0
}
