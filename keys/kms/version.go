package kms

import (
	"bytes"
	"maps"
	"regexp"
	"slices"
	"strings"

	"objstore/cluster"
	"objstore/internal/keys/sse"
)

var wrappedPrefix = regexp.MustCompile(`^(file:[0-9a-f]{16}|vault:v[0-9]{1,9}):`)

const unknownVersion = "unknown"

const abandonedMark = "abandoned:"

// Abandon marks a wrapped bucket key as given up, so that rotations stop waiting for it. Nothing is
// destroyed: the key still unwraps if its master key returns.
func Abandon(wrapped []byte) []byte { return append([]byte(abandonedMark), unmarked(wrapped)...) }

// Abandoned reports whether a wrapped key has the mark of Abandon.
func Abandoned(wrapped []byte) bool { return bytes.HasPrefix(wrapped, []byte(abandonedMark)) }

func unmarked(wrapped []byte) []byte { return bytes.TrimPrefix(wrapped, []byte(abandonedMark)) }

// InFile reports whether a version is a line of the key file. All named keys share those.
func InFile(version string) bool { return strings.HasPrefix(version, "file:") }

// FileVersions returns the versions in this node's key file, in its order. With Vault there are none.
func (r *Keyring) FileVersions() (versions []string, _ error) {
	file, ok := r.backend.(keyFile)
	if !ok {
		return nil, nil
	}
	keys, err := file.keys()
	for _, key := range keys {
		versions = append(versions, fileVersion(key))
	}
	return versions, err
}

// Version names the version of the master key that a wrapped key needs, such as "vault:v2".
func Version(wrapped []byte) string {
	if m := wrappedPrefix.FindSubmatch(unmarked(wrapped)); m != nil {
		return string(m[1])
	}
	return unknownVersion
}

// Labels names master keys with their versions, such as "default (vault:v2)". It has those that
// group 0 lists, and those in uses, which is keyed by name and version.
func Labels(v *cluster.View, uses map[string]map[string]int) []string {
	set := map[string]bool{}
	add := func(name, version string) { set[name+" ("+version+")"] = true }
	for name, key := range v.MasterKeys {
		add(name, Version([]byte(key.Check)))
	}
	for name, versions := range uses {
		for version := range versions {
			add(name, version)
		}
	}
	return slices.Sorted(maps.Keys(set))
}

// Retired reports whether a rotation has replaced a version of the key file. An operator who appends
// an archived line for a restore does not want to rotate back to it. Vault's versions only rise.
func Retired(v *cluster.View, version string) bool {
	key := v.MasterKeys[sse.DefaultKeyName]
	return key != nil && InFile(version) && slices.Contains(key.Former, version)
}
