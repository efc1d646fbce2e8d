package metadata

import (
	"bytes"
	"slices"
)

// The checksum algorithms that need format level 4. The number 6 stays unused, because
// released logs hold its refusal.
const (
	SHA512    = 7
	MD5       = 8
	XXHash64  = 9
	XXHash3   = 10
	XXHash128 = 11
)

const (
	// checksumSealBytes is what encryption adds to a value: a nonce and a tag. Only a SHA-512
	// exceeds MaxChecksum with it.
	checksumSealBytes = 12 + 16
	// listedChecksumBytes is how much of a part's SHA-512 a Complete has to list. MaxParts whole
	// values would not fit into one command.
	listedChecksumBytes = 32
)

func isLaterAlgorithm(algorithm uint8) bool { return algorithm >= SHA512 && algorithm <= XXHash128 }

// ShortenChecksums returns a Complete's list with each SHA-512 cut to its first half. The caller
// compares the whole values; apply needs only enough to notice a part that was replaced meanwhile.
func ShortenChecksums(listed []CompletePart) []CompletePart {
	whole := func(p CompletePart) bool { return len(p.Checksum) == MaxChecksum }
	if !slices.ContainsFunc(listed, whole) {
		return listed
	}
	listed = slices.Clone(listed)
	for i := range listed {
		if whole(listed[i]) {
			listed[i].Checksum = listed[i].Checksum[:listedChecksumBytes]
		}
	}
	return listed
}

// matches reports whether a Complete has listed this checksum. s may be nil.
func (s *Checksum) matches(listed []byte) bool {
	if s != nil && s.Algorithm == SHA512 && len(listed) == listedChecksumBytes {
		return bytes.HasPrefix(s.Value, listed)
	}
	return s != nil && bytes.Equal(s.Value, listed)
}
