package cluster

import (
	"slices"
	"strings"

	"objstore/cluster/pki"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// maxSealed bounds a sealed secret in bytes.
const maxSealed = maxSecret + 64

// NewKey is an access key in a command.
type NewKey struct {
	AccessKey string `json:"access_key"`
	Sealed    Bytes  `json:"sealed"`             // from SealSecret
	Expires   int64  `json:"expires,omitempty"`  // Unix milliseconds
	Disabled  bool   `json:"disabled,omitempty"` // needs format.DisabledKeys
}

// SealSecret encrypts the secret of an access key. The result opens only in that cluster and for that access key.
func SealSecret(sealKey []byte, cluster ident.ID, accessKey, secret string) (Bytes, error) {
	if err := CheckSecret(secret); err != nil {
		return "", err
	}
	return sealSecret(sealKey, cluster, accessKey, secret)
}

func sealSecret(sealKey []byte, cluster ident.ID, accessKey, secret string) (Bytes, error) {
	key, err := pki.DeriveKey(sealKey, pki.PurposeSecret, accessKey)
	if err != nil {
		return "", err
	}
	sealed, err := pki.Seal(key, cluster, []byte(secret))
	return Bytes(sealed), err
}

// OpenSecret returns the key's secret, whether or not it is sealed.
func (c *Credential) OpenSecret(sealKey []byte, cluster ident.ID) (SecretString, error) {
	if c.Sealed == "" {
		return c.Secret, nil
	}
	key, err := pki.DeriveKey(sealKey, pki.PurposeSecret, c.AccessKey)
	if err != nil {
		return "", err
	}
	secret, err := pki.Unseal(key, cluster, []byte(c.Sealed))
	return SecretString(secret), err
}

// KeysOf returns a user's access keys in order. user is a FoldName, or empty for root.
func (v *View) KeysOf(user string) []*Credential {
	var keys []*Credential
	for _, c := range v.Keys {
		if c.User == user {
			keys = append(keys, c)
		}
	}
	slices.SortFunc(keys, func(a, b *Credential) int { return strings.Compare(a.AccessKey, b.AccessKey) })
	return keys
}

func (s *State) applyCreateKey(cmd *Command) CommandResult {
	user := FoldName(cmd.IAM.Name)
	if user == RootName {
		return s.addKey(cmd, "")
	}
	if s.view.Users[user] == nil {
		return noSuchEntity("user", cmd.IAM.Name)
	}
	return s.addKey(cmd, user)
}

// addKey stores the command's key, or refuses and changes nothing. user is as in KeysOf.
func (s *State) addKey(cmd *Command, user string) CommandResult {
	k, root := cmd.IAM.Key, user == ""
	switch {
	case k == nil || k.Sealed == "" || len(k.Sealed) > maxSealed:
		return refuse(oerr.InvalidArgument, "an access key needs a sealed secret of 1 to %d bytes", maxSealed)
	case !validAccessKey(k.AccessKey, s.head.Format):
		// The text is not repeated: it may be a secret in the wrong place.
		return refuse(oerr.InvalidArgument, "invalid access key: use %d to %d letters, digits, hyphens, dots and underscores", minAccessKey, maxAccessKey)
	case s.view.Keys[k.AccessKey] != nil:
		return refuse(oerr.Conflict, "access key %s already exists", k.AccessKey)
	case root && k.Expires != 0:
		return refuse(oerr.InvalidArgument, "root's access keys cannot expire")
	case !root && len(s.view.Keys) >= MaxKeys:
		return tooMany("access keys", MaxKeys)
	case len(s.view.KeysOf(user)) >= MaxKeysPerUser:
		return tooMany("access keys for one user", MaxKeysPerUser)
	}
	if res := s.checkSealGeneration(cmd.KeyGeneration); res.Code != 0 {
		return res
	}
	s.putCredential(credentialRow{AccessKey: k.AccessKey, Root: root, User: user, Sealed: k.Sealed, Created: cmd.Now, Expires: k.Expires,
		Disabled: k.Disabled, Generation: cmd.RequestID, CreatedUnder: cmd.KeyGeneration, SealedUnder: cmd.KeyGeneration})
	return CommandResult{}
}

// applyChangeKey disables, enables or deletes an access key.
func (s *State) applyChangeKey(cmd *Command) CommandResult {
	c := s.view.Keys[cmd.IAM.Name]
	if c == nil {
		return refuse(oerr.NoSuchEntity, "there is no such access key") // see addKey
	}
	if cmd.Op == OpUpdateKey && cmd.IAM.Disabled == nil {
		return CommandResult{}
	}
	revoke := cmd.Op == OpDeleteKey || *cmd.IAM.Disabled
	if revoke && c.Root && !slices.ContainsFunc(s.view.KeysOf(""), func(other *Credential) bool { return other != c && !other.Disabled }) {
		return refuse(oerr.Conflict, "%s is root's only enabled access key: create another first", c.AccessKey)
	}
	if cmd.Op == OpDeleteKey {
		s.dropCredential(c.AccessKey)
		return CommandResult{}
	}
	row := c.row()
	row.Disabled = revoke
	if revoke {
		row.Generation = cmd.RequestID
	}
	s.putCredential(row)
	return CommandResult{}
}
