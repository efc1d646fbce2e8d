package object

import (
	"context"
	"crypto/subtle"

	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// objectKey is the key of one version or upload. It is nil for an unencrypted one.
type objectKey struct {
	sse.ObjectKey
	mode metadata.EncryptionMode
}

// newObjectKey chooses the encryption of a new version or upload.
func (e *Engine) newObjectKey(ctx context.Context, bucket string, asked Encryption) (metadata.Encryption, *objectKey, error) {
	asked, err := e.ResolveEncryption(ctx, bucket, asked)
	if err != nil || asked.Mode == metadata.Unencrypted {
		return metadata.Encryption{}, nil, err
	}
	enc := metadata.Encryption{Mode: asked.Mode, Salt: sse.NewSalt(), KeyName: asked.KeyName, Context: asked.Context}
	if enc.Mode == metadata.SSEC {
		key := deriveKey(sse.NewSecret(asked.CustomerKey), &enc)
		enc.KeyID = key.Verifier()
		return enc, key, nil
	}
	secret, err := e.bucketKey(ctx, bucket, enc.KeyName, true)
	if err != nil {
		return enc, nil, err
	}
	enc.KeyID = secret.id
	return enc, deriveKey(secret.key, &enc), nil
}

// objectKeyOf returns the key of an existing version or upload.
func (e *Engine) objectKeyOf(ctx context.Context, bucket string, enc *metadata.Encryption, customer *sse.Key) (*objectKey, error) {
	if err := checkCustomerKey(enc, customer); err != nil || !enc.Encrypted() {
		return nil, err
	}
	if enc.Mode == metadata.SSEC {
		key := deriveKey(sse.NewSecret(customer), enc)
		if verifier := key.Verifier(); subtle.ConstantTimeCompare(verifier[:], enc.KeyID[:]) != 1 {
			return nil, oerr.Errorf("object.key", oerr.WrongCustomerKey, "the object was encrypted with a different customer key")
		}
		return key, nil
	}
	secret, err := e.bucketKey(ctx, bucket, enc.KeyName, false)
	if err != nil {
		return nil, err
	}
	if secret.id != enc.KeyID {
		return nil, missingBucketKey(bucket, enc.KeyName)
	}
	return deriveKey(secret.key, enc), nil
}

// checkCustomerKey fails unless a request has a customer key exactly if the object needs one.
func checkCustomerKey(enc *metadata.Encryption, customer *sse.Key) error {
	const op = "object.key"
	switch needed := enc.Mode == metadata.SSEC; {
	case needed && customer == nil:
		return oerr.Errorf(op, oerr.EncryptionMismatch, "the object is encrypted with a customer key (SSE-C): send that key with the request")
	case !needed && customer != nil:
		return oerr.Errorf(op, oerr.EncryptionMismatch, "the object is not encrypted with a customer key (SSE-C): send the request without one")
	}
	return nil
}

func deriveKey(secret *sse.Secret, enc *metadata.Encryption) *objectKey {
	return &objectKey{secret.Object(enc.Salt, enc.Context), enc.Mode}
}
