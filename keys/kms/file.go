package kms

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"slices"

	"objstore/internal/keys/keyfile"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
)

// keyFile has one version on each line, with the newest last. Every name derives its own key.
type keyFile struct{ secretFile }

// ReadKeyFile returns the keys in a file, the newest last. It refuses a file inside a data folder.
// Its errors name the setting, and never quote the file.
func ReadKeyFile(setting, path string, dataDirs []string) ([]sse.Key, error) {
	return keyFile{newSecretFile(setting, path, dataDirs)}.keys()
}

func (f keyFile) keys() ([]sse.Key, error) {
	text, err := f.read()
	if err != nil {
		return nil, err
	}
	keys, err := keyfile.Parse[sse.Key](text)
	if err != nil {
		return nil, fmt.Errorf("%s: %s: %w; a key is the output of: openssl rand -hex 32", f.setting, f.path, err)
	}
	return keys, nil
}

// fileVersion hashes the digits, so that an operator can identify a line with sha256sum.
func fileVersion(key sse.Key) string {
	sum := sha256.Sum256(hex.AppendEncode(nil, key[:]))
	return "file:" + hex.EncodeToString(sum[:8])
}

// cipher returns the cipher of a master key, and the prefix of what it wraps.
func (f keyFile) cipher(name, version string) (cipher.AEAD, string, error) {
	keys, err := f.keys()
	if err != nil {
		return nil, "", fail(oerr.KMSUnavailable, err, "this node cannot read its key file")
	}
	i := len(keys) - 1
	if version != "" {
		i = slices.IndexFunc(keys, func(k sse.Key) bool { return fileVersion(k) == version })
	}
	if i < 0 {
		return nil, "", lacks(version, "this node's key file lacks version %s; restore it above the current line")
	}
	derived, err := hkdf.Key(sha256.New, keys[i][:], nil, "objstore master key "+name, len(sse.Key{}))
	if err != nil {
		return nil, "", err
	}
	block, err := aes.NewCipher(derived)
	if err != nil {
		return nil, "", err
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	return aead, fileVersion(keys[i]) + ":", err
}

func (f keyFile) wrap(name, version string, key sse.Key) ([]byte, error) {
	aead, prefix, err := f.cipher(name, version)
	if err != nil {
		return nil, err
	}
	return base64.StdEncoding.AppendEncode([]byte(prefix), aead.Seal(nil, nil, key[:], nil)), nil
}

func (f keyFile) generate(_ context.Context, name, version string) (sse.Key, []byte, error) {
	key := sse.NewKey()
	wrapped, err := f.wrap(name, version, key)
	return key, wrapped, err
}

func (f keyFile) unwrap(_ context.Context, name string, wrapped []byte) (sse.Key, error) {
	aead, prefix, err := f.cipher(name, Version(wrapped))
	if err != nil {
		return sse.Key{}, err
	}
	key, err := base64.StdEncoding.AppendDecode(nil, wrapped[len(prefix):])
	if err == nil {
		key, err = aead.Open(nil, nil, key, nil)
	}
	if err != nil || len(key) != len(sse.Key{}) {
		return sse.Key{}, fail(oerr.KMSRefused, err, "master key %q did not wrap this key", name)
	}
	return sse.Key(key), nil
}

func (f keyFile) rewrap(ctx context.Context, name, version string, wrapped []byte) ([]byte, error) {
	key, err := f.unwrap(ctx, name, wrapped)
	if err != nil {
		return nil, err
	}
	return f.wrap(name, version, key)
}
