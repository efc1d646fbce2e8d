package object

import (
	"bytes"
	"encoding/hex"
	"slices"

	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// A stored MD5 or checksum confirms a guess of the body, and a CRC even reveals a short one. In opaque
// modes, rows therefore hold random ETags and encrypted checksums. The invariant: callers of the engine
// see a checksum in plaintext or not at all.

func (k *objectKey) opaque() bool { return k != nil && k.mode.Opaque() }

// singlePartSuffix tells tools that an object's ETag is not the MD5 of its body.
const singlePartSuffix = "-1"

// conceal returns what a row stores of a body's digests. A random ETag ends with suffix.
func (k *objectKey) conceal(s Sealed, suffix string) Sealed {
	if !k.opaque() {
		return s
	}
	return Sealed{randomETag() + suffix, k.encryptChecksums(s.Checksums)}
}

func randomETag() string {
	random := sse.NewSalt()
	return hex.EncodeToString(random[:])
}

func (k *objectKey) encryptChecksums(sums []metadata.Checksum) []metadata.Checksum {
	if !k.opaque() {
		return sums
	}
	sums = slices.Clone(sums)
	for i := range sums {
		sums[i].Value = k.Checksums().Seal(nil, nil, sums[i].Value, nil)
	}
	return sums
}

// hiddenChecksums are the encrypted checksums that hideChecksums took out of a version.
type hiddenChecksums struct {
	object []metadata.Checksum
	parts  []*metadata.Checksum
}

// hideChecksums removes the checksums of a version and its parts, if they are encrypted.
func hideChecksums(v *metadata.Version) (h hiddenChecksums) {
	if !v.Encryption.Mode.Opaque() {
		return h
	}
	h.object, v.Checksums = v.Checksums, nil
	h.parts = make([]*metadata.Checksum, len(v.Parts))
	for i := range v.Parts {
		h.parts[i], v.Parts[i].Checksum = v.Parts[i].Checksum, nil
	}
	return h
}

// reveal puts the checksums back into v, decrypted. It does nothing without a key.
func (h hiddenChecksums) reveal(v *metadata.Version, key *objectKey) (err error) {
	if key == nil || len(h.object)+len(h.parts) == 0 {
		return nil
	}
	aead := key.Checksums()
	decrypt := func(sum metadata.Checksum) metadata.Checksum {
		var failed error
		if sum.Value, failed = aead.Open(nil, nil, sum.Value, nil); failed != nil {
			err = oerr.Errorf("object.open", oerr.Corrupt, "an encrypted checksum of %q failed authentication", v.Key)
		}
		return sum
	}
	v.Checksums = nil
	for _, sum := range h.object {
		v.Checksums = append(v.Checksums, decrypt(sum))
	}
	for i, sum := range h.parts {
		if sum != nil {
			v.Parts[i].Checksum = new(decrypt(*sum))
		}
	}
	return err
}

// proposedParts returns a Complete's list as the log may hold it. In an opaque mode the gateway compares
// the checksums. The random ETags then prove to apply that the parts are still the same.
func proposedParts(u *metadata.Upload, listed []metadata.CompletePart) []metadata.CompletePart {
	if u.Encryption.Mode.Opaque() {
		listed = slices.Clone(listed)
		for i := range listed {
			listed[i].Checksum = nil
		}
	}
	return metadata.ShortenChecksums(listed)
}

// revealListed decrypts the checksums of a version that is being completed, and compares them with the listed ones.
func revealListed(v *metadata.Version, key *objectKey, listed []metadata.CompletePart) error {
	if err := hideChecksums(v).reveal(v, key); err != nil || !key.opaque() {
		return err
	}
	for i, p := range v.Parts {
		if want := listed[i].Checksum; len(want) > 0 && (p.Checksum == nil || !bytes.Equal(p.Checksum.Value, want)) {
			return oerr.Errorf("object.complete", oerr.InvalidPart, "part %d has another checksum than listed", p.Number)
		}
	}
	return nil
}
