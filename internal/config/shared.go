package config

import (
	"crypto/sha256"
	"fmt"
)

// DigestPrefix begins a value of Shared that stands for a secret. Such a value may be compared, but
// not shown: a short secret can be guessed from its digest.
const DigestPrefix = "sha256:"

// shared marks a setting that must have the same value on every node. Otherwise the result of a
// request would depend on the node that gets it, or on the node that leads a group. Settings that
// describe one machine, or are derived from it, are not shared.
func (e entry) shared() entry {
	e.mustMatch = true
	e.help += " Use the same value on every node."
	return e
}

// Shared returns the settings that must match on every node, by name. The values are in their
// canonical form, so that 60s equals 1m.
func (s *Settings) Shared() map[string]string {
	values := map[string]string{}
	for _, e := range table(s) {
		switch {
		case !e.mustMatch:
		case e.secret:
			values[e.name] = fmt.Sprintf("%s%x", DigestPrefix, sha256.Sum256([]byte(e.show())))
		default:
			values[e.name] = e.show()
		}
	}
	return values
}
