package cluster

import (
	"slices"

	"objstore/internal/format"
	"objstore/internal/oerr"
)

// Limits of master keys. Apply enforces them.
const (
	MaxMasterKeys     = 1000
	MaxFormerVersions = 256
	maxMasterKeyCheck = 512
)

// MasterKey records that a master key exists. The key itself stays outside the cluster.
type MasterKey struct {
	Name string `json:"name"` // case-sensitive, as in Vault
	// Check is a random value that the key has wrapped. A node that can unwrap it has the right key.
	Check Bytes `json:"check,omitempty"`
	// Former has the versions that rotations have replaced, oldest first.
	Former []string `json:"former,omitempty"`
}

// MasterKeyChange replaces a key's check value if that is still Old. An empty Old adds the key, and
// an empty Check removes it.
type MasterKeyChange struct {
	MasterKey
	Old Bytes `json:"old,omitempty"`
}

// ValidateMasterKeyName accepts only names that Vault accepts, and that need no escaping in a URL.
func ValidateMasterKeyName(name string) error {
	res := checkMasterKeyName(name)
	return res.Err()
}

func checkMasterKeyName(name string) CommandResult {
	if name == "" || len(name) > MaxNameLen || !onlyAlnumOr(name, "_.-") || !onlyAlnumOr(name[:1]+name[len(name)-1:], "") {
		return refuse(oerr.InvalidArgument,
			"invalid master key name %s: use 1 to %d letters, digits and _.- with a letter or digit at both ends",
			quoteShort(name), MaxNameLen)
	}
	return CommandResult{}
}

func (s *State) applySetMasterKey(cmd *Command) CommandResult {
	c := cmd.MasterKey
	switch {
	case s.head.Format < format.Encryption:
		return refuse(oerr.NotImplemented, "%s needs cluster format level %d", cmd.Op, format.Encryption)
	case c == nil || c.Check == c.Old || len(c.Check) > maxMasterKeyCheck || len(c.Former) > MaxFormerVersions:
		return refuse(oerr.InvalidArgument, "%s: invalid check value", cmd.Op)
	}
	if res := checkMasterKeyName(c.Name); res.Code != 0 {
		return res
	}
	switch old := s.view.MasterKeys[c.Name]; {
	case old == nil && c.Old != "":
		return noSuchEntity("master key", c.Name)
	case old == nil && len(s.view.MasterKeys) >= MaxMasterKeys:
		return tooMany("master keys", MaxMasterKeys)
	case old != nil && c.Old == "":
		return refuse(oerr.Conflict, "master key %s already exists", c.Name)
	case old != nil && c.Old != old.Check:
		return refuse(oerr.Conflict, "master key %s has just been changed: try again", c.Name)
	case c.Check == "":
		s.own(partMasterKeys)
		delete(s.view.MasterKeys, c.Name)
		s.del(textKey(rowMasterKey, c.Name))
	default:
		s.putMasterKey(new(c.MasterKey))
	}
	return CommandResult{}
}

func (s *State) putMasterKey(k *MasterKey) {
	s.own(partMasterKeys)
	s.view.MasterKeys[k.Name] = k
	s.put(textKey(rowMasterKey, k.Name), k)
}

// editKeyGrants is the part of editRights for master keys. A grant outlasts its key's removal, so
// that adding the key again undoes the removal completely.
func (s *State) editKeyGrants(have []string, c *IAMChange) ([]string, CommandResult) {
	set := map[string]bool{}
	for _, name := range have {
		set[name] = true
	}
	for _, name := range c.GrantKMSKeys {
		if s.view.MasterKeys[name] == nil {
			return nil, noSuchEntity("master key", name)
		}
		set[name] = true
	}
	for _, name := range c.RevokeKMSKeys {
		if !slices.Contains(have, name) {
			return nil, refuse(oerr.NoSuchEntity, "%s has no grant for master key %s", c.Name, quoteShort(name))
		}
		delete(set, name)
	}
	if len(set) > MaxGrants {
		return nil, tooMany("master keys for one user or group", MaxGrants)
	}
	return sortedKeys(set), CommandResult{}
}
