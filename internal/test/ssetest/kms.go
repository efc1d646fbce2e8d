// Package ssetest has an in-memory KMS, forged ciphertext and a search for plaintext, for tests.
package ssetest

import (
	"context"
	"crypto/rand"
	"sync"
	"sync/atomic"

	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
)

// KMS has a master key of every name. The zero value is ready.
type KMS struct {
	Calls atomic.Int64
	keys  sync.Map // wrapping → sse.Key
	err   atomic.Pointer[error]
}

type wrapping struct{ name, handle string }

// Fail makes all later calls return err, or succeed again if it is nil.
func (k *KMS) Fail(err error) { k.err.Store(&err) }

func (k *KMS) call() error {
	k.Calls.Add(1)
	if err := k.err.Load(); err != nil {
		return *err
	}
	return nil
}

func (k *KMS) wrap(name string, key sse.Key) []byte {
	handle := rand.Text()
	k.keys.Store(wrapping{name, handle}, key)
	return []byte(handle)
}

// Generate implements sse.KMS.
func (k *KMS) Generate(_ context.Context, name string) (sse.Key, []byte, error) {
	if err := k.call(); err != nil {
		return sse.Key{}, nil, err
	}
	key := sse.NewKey()
	return key, k.wrap(name, key), nil
}

// Unwrap implements sse.KMS.
func (k *KMS) Unwrap(_ context.Context, name string, wrapped []byte) (sse.Key, error) {
	if err := k.call(); err != nil {
		return sse.Key{}, err
	}
	if key, ok := k.keys.Load(wrapping{name, string(wrapped)}); ok {
		return key.(sse.Key), nil
	}
	return sse.Key{}, oerr.Errorf("ssetest.unwrap", oerr.KMSRefused, "master key %q did not wrap this key", name)
}

// Rewrap implements sse.KMS.
func (k *KMS) Rewrap(ctx context.Context, name string, wrapped []byte) ([]byte, error) {
	key, err := k.Unwrap(ctx, name, wrapped)
	if err != nil {
		return nil, err
	}
	return k.wrap(name, key), nil
}
