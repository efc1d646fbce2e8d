package auth

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"sync"
)

// maxKeys bounds the cache of signing keys; when it is full it starts anew (a key costs four HMACs to derive).
const maxKeys = 1024

type keyID struct{ accessKey, day, region string }

type derived struct {
	secret string
	key    [32]byte
}

// keyCache remembers derived signing keys by access key, day and region. It is only asked
// with a secret that was looked up for this request, so a revoked or changed secret is never served from it.
type keyCache struct {
	mu struct {
		sync.Mutex
		keys map[keyID]derived
	}
}

// get returns the signing key and whether it came from the cache. It stores nothing.
func (k *keyCache) get(id keyID, secret string) ([32]byte, bool) {
	k.mu.Lock()
	d, ok := k.mu.keys[id]
	k.mu.Unlock()
	if ok && d.secret == secret {
		return d.key, true
	}
	return SigningKey(secret, id.day, id.region), false
}

// put stores a key. Call it only after a signature matched, or anyone could evict keys by inventing regions.
func (k *keyCache) put(id keyID, secret string, key [32]byte) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.mu.keys == nil || len(k.mu.keys) >= maxKeys {
		k.mu.keys = make(map[keyID]derived)
	}
	k.mu.keys[keyID{strings.Clone(id.accessKey), strings.Clone(id.day), strings.Clone(id.region)}] = derived{secret, key}
}

// SigningKey derives the key that signs requests of one day in one region.
func SigningKey(secret, day, region string) [32]byte { return signingKey(secret, day, region, service) }

func signingKey(secret, day, region, service string) [32]byte {
	key := sign([]byte("AWS4"+secret), day)
	key = sign(key[:], region)
	key = sign(key[:], service)
	return sign(key[:], terminator)
}

func sign(key []byte, data string) (sum [32]byte) {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(data))
	h.Sum(sum[:0])
	return sum
}

// signHex signs with the bytes in place and returns 64 hexadecimal digits.
func signHex(key *[32]byte, data []byte) (out [64]byte) {
	h := hmac.New(sha256.New, key[:])
	h.Write(data)
	var sum [32]byte
	hex.Encode(out[:], h.Sum(sum[:0]))
	return out
}
