// Package testrand makes reproducible seeds and random bodies for tests.
//
// Tests store gigabytes, and the generators of math/rand took more time for that than the code under
// test, above all with the race detector, which checks each of their stores. An AES key stream comes
// from assembly, in large blocks.
package testrand

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"fmt"
)

// Bytes returns n bytes that depend only on the seed's values, as fmt prints them.
func Bytes(n int, seed ...any) []byte {
	key := sha256.Sum256(fmt.Appendln(nil, seed...))
	block, err := aes.NewCipher(key[:16])
	if err != nil {
		panic(err) // the key has a valid length
	}
	b := make([]byte, n)
	clear(b) // a fresh page that is read before it is written would fault twice
	cipher.NewCTR(block, key[16:]).XORKeyStream(b, b)
	return b
}
