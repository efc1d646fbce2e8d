// Package sse is the stored format of server-side encryption: which keys there are, and how they
// encrypt a body. docs/formats/encryption.md specifies it. The package does no I/O of its own.
//
//	keys.go     the key hierarchy, and encrypted checksums
//	segment.go  a body as a sequence of AES-GCM segments
package sse

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"io"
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
func (k Key) ID() [16]byte { return [16]byte(expand(k[:], "id")) }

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
	prk     Key
	context string
}

// NewObjectKey derives from a bucket key or a customer's key. Context is the client's encryption context.
func NewObjectKey(secret *Key, salt Salt, context string) *ObjectKey {
	return &ObjectKey{Key(must(hkdf.Extract(sha256.New, secret[:], salt[:]))), context}
}

// Verifier is stored to recognize a customer's key.
func (k *ObjectKey) Verifier() [16]byte { return [16]byte(expand(k.prk[:], "verifier"+k.context)) }

// Body returns the cipher of one part of size plaintext bytes. An inline body has the zero salt.
func (k *ObjectKey) Body(salt Salt, size int64) *Body {
	return &Body{aead: must(cipher.NewGCM(k.block("body" + string(salt[:])))), size: size}
}

// Checksums returns the cipher for checksums of the plaintext. It draws and prepends its own nonces.
func (k *ObjectKey) Checksums() cipher.AEAD {
	return must(cipher.NewGCMWithRandomNonce(k.block("checksums")))
}

func (k *ObjectKey) block(label string) cipher.Block {
	return must(aes.NewCipher(expand(k.prk[:], label+k.context)))
}

func expand(prk []byte, info string) []byte {
	return must(hkdf.Expand(sha256.New, prk, info, len(Key{})))
}

// must is for calls that fail only on a wrong key length, which the types exclude.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
