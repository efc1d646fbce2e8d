package copier

import (
	"crypto/sha256"
	"encoding/hex"

	"objstore/internal/format/frozentext"
)

// Stamps and records store digests of keys, headers, tags and settings. A digest hashes quoted text,
// and how Go quotes a character depends on its version of Unicode. For example, releases 0.5 and 0.6
// made different digests of a key with the emoji U+1FAE9, so one took the other's copy for a user's write.
//
// Invariant: new digests are always made as release 0.6 makes them, so that its nodes recognize
// them too. A stored digest of users' text is compared with Matches, which knows every release's form.

// Form is a way to quote text for a digest.
type Form frozentext.Unicode

// Written is the form of new digests.
const Written = Form(frozentext.Unicode17)

// Quote formats a string, or a slice or map of strings.
func (f Form) Quote(value any) string { return frozentext.Unicode(f).Quote(value) }

// Digest returns 16 hexadecimal digits that identify a list of strings.
func (f Form) Digest(parts ...string) string {
	sum := sha256.Sum256([]byte(f.Quote(parts)))
	return hex.EncodeToString(sum[:8])
}

// Digest is Written.Digest.
func Digest(parts ...string) string { return Written.Digest(parts...) }

// Matches reports whether stored is the result of digest in any form.
func Matches(stored string, digest func(Form) string) bool {
	return stored == digest(Written) || stored == digest(Form(frozentext.Unicode15))
}
