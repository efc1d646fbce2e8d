package pki

import (
	"crypto/hkdf"
	"crypto/sha256"

	"objstore/internal/oerr"
)

// Purpose says what a derived key is for. Keys for different purposes are independent.
type Purpose string

// The purposes. They are part of the stored and issued formats.
const (
	PurposeSecret  Purpose = "objstore access key secret" // seals the secret of one access key
	PurposeSession Purpose = "objstore session token"     // seals the token of one session
	PurposeTarget  Purpose = "objstore target secret"     // seals the credentials of one target
)

// DeriveKey returns a key for Seal that serves one purpose and one subject, such as an access key.
func DeriveKey(sealKey []byte, purpose Purpose, subject string) ([]byte, error) {
	const op = "pki.derive_key"
	if len(sealKey) != SealKeySize {
		return nil, oerr.Errorf(op, oerr.Internal, "seal key of %d bytes, expected %d", len(sealKey), SealKeySize)
	}
	key, err := hkdf.Expand(sha256.New, sealKey, string(purpose)+"\x00"+subject, SealKeySize)
	if err != nil {
		return nil, oerr.E(op, oerr.Internal, err)
	}
	return key, nil
}
