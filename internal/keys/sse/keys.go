// Package sse is the stored format of server-side encryption: which keys there are, and how they
// encrypt a body. docs/formats/encryption.md specifies it. The package does no I/O of its own.
//
// A drive, a backup and the RDMA traffic between nodes must not reveal a body, yet rebuilding a drive
// must not depend on the KMS. The gateway therefore encrypts before it computes parity. Repair and
// moves handle only ciphertext, and need no key.
//
//   - The cipher is AES-GCM, not AES-CTR, because someone who can write to a drive could change a
//     block and keep its CRC. Only such a forgery reaches the cipher and fails the read. Accidental
//     damage fails the CRC, and new CRCs fail the shard's digest, so those shards are rebuilt. The
//     tags add 0.1 %, so a part that exactly filled its stripes needs one more small stripe.
//   - A segment has 16 KiB as stored, so blocks and cells hold whole segments, and a small range
//     decrypts little extra. The 65,568-byte packages of minio/sio would straddle every block.
//   - A bucket has one wrapped key for each master key. Requests rarely call the KMS, which never
//     sees objects or their contexts, and a rotation changes few rows. The price is that a revocation
//     takes effect only when cached keys expire.
//   - Bucket keys are stored in the bucket's span, so any backup or replica that has an object also
//     has its wrapped key. Listing them must ask every metadata group.
//   - The plaintext is hashed and encrypted inside the slab (package object). RDMA reads stay large
//     and a PUT needs no second buffer, but its MD5 cannot run at the same time as its encoding.
//   - An HTTP GET is decrypted by the goroutine that sends it, so a slow client holds no queue, and
//     one connection gets at most one core's speed. A large RDMA GET uses several cores
//     (read.Outbox).
//
// The files are:
//
//	keys.go     the key hierarchy, and encrypted checksums
//	segment.go  a body as a sequence of AES-GCM segments
package sse

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"hash"
	"io"
	"sync/atomic"
)

// DefaultKeyName names the master key of SSE-S3, and of SSE-KMS requests that name none.
const DefaultKeyName = "default"

// KMS protects bucket keys with named master keys. It is safe for concurrent use. Its errors are
// oerr.KMSRefused or oerr.KMSUnavailable, and their messages are shown to S3 clients.
type KMS interface {
	// Generate returns a new key, and that key wrapped by a master key. The caller ends ctx once it has
	// stored the key or given up, because a rotation waits for that.
	Generate(ctx context.Context, name string) (key Key, wrapped []byte, err error)
	// Unwrap returns the key that Generate or Rewrap wrapped.
	Unwrap(ctx context.Context, name string, wrapped []byte) (Key, error)
	// Rewrap wraps the same key with the newest version of the master key.
	Rewrap(ctx context.Context, name string, wrapped []byte) ([]byte, error)
}

// Key is a secret of 256 bits. Printing or marshalling it gives a placeholder.
type Key [32]byte

const redacted = "[key]"

// Format implements fmt.Formatter.
func (Key) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, redacted) }

// MarshalText implements encoding.TextMarshaler.
func (Key) MarshalText() ([]byte, error) { return []byte(redacted), nil }

// NewKey returns a random key.
func NewKey() (k Key) {
	must(rand.Read(k[:]))
	return k
}

// ID identifies a random key without revealing it.
func (k Key) ID() [16]byte {
	id := NewSecret(&k).expand("id")
	return [16]byte(id[:])
}

// Secret derives keys from a bucket key or a customer's key. It is safe for concurrent use.
//
// Setting up an HMAC costs more than decrypting a small object, so a Secret keeps one for reuse.
type Secret struct {
	key  *Key
	idle atomic.Pointer[keyedMAC]
}

type keyedMAC struct {
	hash.Hash
	buf []byte
}

// NewSecret returns a Secret, which keeps key.
func NewSecret(key *Key) *Secret { return &Secret{key: key} }

// expand is HKDF-Expand (RFC 5869) for one block of output, which is a single HMAC.
func (s *Secret) expand(info ...string) Key {
	mac := s.idle.Swap(nil)
	if mac == nil {
		mac = &keyedMAC{hmac.New(sha256.New, s.key[:]), make([]byte, 0, sha256.BlockSize)}
	} else {
		mac.Reset()
	}
	defer s.idle.Store(mac)
	message := mac.buf
	for _, part := range info {
		message = append(message, part...)
	}
	mac.Write(append(message, 1))
	return Key(mac.Sum(mac.buf))
}

// Salt makes a derived key unique. It is random and not secret.
type Salt [16]byte

// NewSalt returns a random salt.
func NewSalt() (s Salt) {
	must(rand.Read(s[:]))
	return s
}

// ObjectKey derives the keys of one version or multipart upload.
//
// GCM loses all security if a key and nonce encrypt two messages. Nonces here are segment numbers,
// so every body needs its own key. Part numbers and blob IDs cannot provide it: a part can be
// uploaded twice, and ciphertext can get a new blob ID. The invariant: a body's key depends on a
// salt that was drawn for this one pass over the plaintext.
type ObjectKey struct {
	secret  *Secret
	salt    Salt
	context string
}

// Object returns the key for a salt and the client's encryption context.
func (s *Secret) Object(salt Salt, context string) ObjectKey { return ObjectKey{s, salt, context} }

// Verifier is stored to recognize a customer's key.
func (k ObjectKey) Verifier() [16]byte {
	verifier := k.derive("verifier", nil)
	return [16]byte(verifier[:])
}

// Body returns the cipher of one part of size plaintext bytes. An inline body has the zero salt.
func (k ObjectKey) Body(salt Salt, size int64) *Body {
	key := k.derive("body", salt[:])
	return &Body{aead: must(cipher.NewGCM(must(aes.NewCipher(key[:])))), size: size}
}

// Checksums returns the cipher for checksums of the plaintext. It draws and prepends its own nonces.
func (k ObjectKey) Checksums() cipher.AEAD {
	key := k.derive("checksums", nil)
	return must(cipher.NewGCMWithRandomNonce(must(aes.NewCipher(key[:]))))
}

func (k ObjectKey) derive(label string, partSalt []byte) Key {
	return k.secret.expand(label, string(k.salt[:]), string(partSalt), k.context)
}

// must is for calls that fail only on a wrong key length, which the types exclude.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
