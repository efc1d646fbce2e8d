package metadata

import (
	"encoding/binary"

	"objstore/internal/ident"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
)

// Limits of encryption parameters, in bytes.
const (
	MaxKeyName           = 128
	MaxEncryptionContext = 2048
)

// EncryptionMode says whose key encrypts a body. Values are part of the format.
type EncryptionMode uint8

// The modes. All but the first need format.Encryption.
const (
	Unencrypted EncryptionMode = 0
	SSES3       EncryptionMode = 1 // a bucket key under the default master key
	SSEKMS      EncryptionMode = 2 // a bucket key under a named master key
	SSEC        EncryptionMode = 3 // a key that the client sends with each request
)

// Opaque reports whether rows must not confirm a guess of the body. The ETag is then random, and
// the values of checksums are encrypted.
func (m EncryptionMode) Opaque() bool { return m == SSEKMS || m == SSEC }

// UsesKMS reports whether the mode has a bucket key.
func (m EncryptionMode) UsesKMS() bool { return m == SSES3 || m == SSEKMS }

// Encryption has what is needed, apart from the key, to decrypt a version or the parts of an upload.
// The sizes of versions and parts count plaintext. Blobs and inline bodies hold ciphertext.
type Encryption struct {
	Mode    EncryptionMode
	Salt    sse.Salt
	KeyID   ident.ID // BucketKey.ID, or for SSEC the verifier of the customer's key
	KeyName string   // of the master key; empty for SSEC
	Context string   // the client's encryption context; only for SSEKMS
}

// Encrypted reports whether the mode is not Unencrypted.
func (e *Encryption) Encrypted() bool { return e.Mode != Unencrypted }

// StoredSize returns the length of the blob or inline body that holds size bytes.
func (e *Encryption) StoredSize(size int64) int64 {
	if e.Encrypted() {
		return sse.StoredSize(size)
	}
	return size
}

func (p *Part) encrypted() bool { return p.Salt != sse.Salt{} }

// segmentedGCM is the only algorithm: that of package sse.
const segmentedGCM = 1

func (e *Encryption) append(b []byte) []byte {
	b = append(append(append(b, segmentedGCM, byte(e.Mode)), e.Salt[:]...), e.KeyID[:]...)
	return appendStr(appendStr(b, e.KeyName), e.Context)
}

func readEncryption(d *dec) Encryption {
	d.version(segmentedGCM)
	return Encryption{Mode: readEncryptionMode(d), Salt: readSalt(d), KeyID: d.id(), KeyName: d.str(), Context: d.str()}
}

func readEncryptionMode(d *dec) EncryptionMode {
	m := EncryptionMode(d.u8())
	if m > SSEC {
		d.unknownf("read encryption mode %d, expected at most %d", m, SSEC)
	}
	return m
}

func readSalt(d *dec) sse.Salt {
	salt := d.id()
	if salt.IsZero() {
		d.failf("read a salt of zeros, expected a random one")
	}
	return sse.Salt(salt)
}

func (e *Encryption) validate() error {
	switch {
	case *e == Encryption{}:
	case !e.Encrypted() || e.Mode > SSEC || e.Salt == sse.Salt{} || e.KeyID.IsZero():
		return invalid("encryption mode %d, expected 1 to %d with a salt and a key ID", e.Mode, SSEC)
	case e.Mode.UsesKMS() != (e.KeyName != "") || len(e.KeyName) > MaxKeyName:
		return invalid("encryption mode %d with a key name of %d bytes", e.Mode, len(e.KeyName))
	case (e.Context != "" && e.Mode != SSEKMS) || len(e.Context) > MaxEncryptionContext:
		return invalid("encryption mode %d with a context of %d bytes", e.Mode, len(e.Context))
	}
	return nil
}

// matches reports whether a part is stored as its version or upload says.
func (e *Encryption) matches(p *Part) bool { return p.encrypted() == (e.Encrypted() && p.Blob != nil) }

// validateEncryption checks the encryption of an OpPut.
func (c *Command) validateEncryption() error {
	v := c.Version
	if len(v.Parts) > 0 && (!v.Encryption.matches(&v.Parts[0]) || (v.Encryption.Encrypted() && len(c.Body) > 0)) {
		return invalid("put: the part does not match encryption mode %d", v.Encryption.Mode)
	}
	return v.Encryption.validate()
}

// DefaultEncryption is a bucket's encryption configuration. The zero value is none.
type DefaultEncryption struct {
	Mode              EncryptionMode // for writes that ask for none; never SSEC
	KeyName           string         // only for SSEKMS; empty means the default master key
	BucketKeyEnabled  bool           // only reported back: there always is a bucket key
	BlockCustomerKeys bool           // new SSEC writes are refused
}

func (e *DefaultEncryption) append(b []byte) []byte {
	b = appendStr(append(b, byte(e.Mode)), e.KeyName)
	return appendBool(appendBool(b, e.BucketKeyEnabled), e.BlockCustomerKeys)
}

func readDefaultEncryption(d *dec) DefaultEncryption {
	return DefaultEncryption{readEncryptionMode(d), d.str(), d.bool(), d.bool()}
}

func (e *DefaultEncryption) validate() error {
	if e.Mode > SSEKMS || (e.KeyName != "" && e.Mode != SSEKMS) || len(e.KeyName) > MaxKeyName {
		return invalid("default encryption mode %d with a key name of %d bytes", e.Mode, len(e.KeyName))
	}
	return nil
}

// spanEncryption is the last block of a span's row. The row leaves it out while it is zero.
type spanEncryption struct {
	Default DefaultEncryption
	Keys    uint64 // k/ rows
}

const encryptionBlock = 3

func (s *spanEncryption) append(b []byte) []byte {
	return binary.AppendUvarint(s.Default.append(append(b, encryptionBlock)), s.Keys)
}

func readSpanEncryption(d *dec) spanEncryption {
	d.version(encryptionBlock)
	s := spanEncryption{readDefaultEncryption(d), d.uv()}
	if s == (spanEncryption{}) {
		d.failf("read an empty encryption block, expected none")
	}
	return s
}

// checkEncryption guards a new version or upload against a gateway's outdated cache. While a bucket
// has a default, nothing new is unencrypted. Nothing ever depends on a key that the span lacks.
func (t *txn) checkEncryption(e *Encryption) error {
	def := &t.sp.Encryption.Default
	if (!e.Encrypted() && def.Mode != Unencrypted) || (e.Mode == SSEC && def.BlockCustomerKeys) {
		return refuse(oerr.EncryptionChanged, "the bucket's default encryption changed during the upload; send it again")
	}
	if !e.Mode.UsesKMS() {
		return nil
	}
	key, _, err := t.bucketKey(e.KeyName)
	if err == nil && key.ID != e.KeyID {
		return refuse(oerr.EncryptionChanged, "the bucket's key changed during the upload; send it again")
	}
	return err
}

func checkPartEncryption(u *Upload, p *Part) error {
	if !u.Encryption.matches(p) {
		return refuse(oerr.EncryptionMismatch, "the part is not encrypted like its upload")
	}
	return nil
}
