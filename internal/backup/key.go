package backup

import (
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"filippo.io/age"

	"objstore/internal/base/parse"
)

// PublicKey encrypts backups. It cannot decrypt them.
type PublicKey struct {
	recipient age.Recipient
	text      string
}

// String returns the key as an age recipient.
func (p *PublicKey) String() string { return p.text }

// ID returns a short name of the key, which tells an operator which key a file needs.
func (p *PublicKey) ID() string {
	sum := sha256.Sum256([]byte(p.text))
	return hex.EncodeToString(sum[:8])
}

// Key is the operator's secret key, an age identity.
type Key struct {
	identity age.Identity
	public   *PublicKey
}

// Public returns the key's public half.
func (k *Key) Public() *PublicKey { return k.public }

// String keeps the secret out of logs.
func (k *Key) String() string { return "backup key " + k.public.ID() }

// GoString keeps the secret out of %#v.
func (k *Key) GoString() string { return k.String() }

// Derive returns 32 secret bytes that depend only on the key and on purpose.
func (k *Key) Derive(purpose string) ([]byte, error) {
	secret, ok := k.identity.(fmt.Stringer)
	if !ok {
		return nil, fmt.Errorf("%s has no text form", k)
	}
	return hkdf.Key(sha256.New, []byte(secret.String()), nil, purpose, sha256.Size)
}

// GenerateKey returns a new key and the content of its key file.
func GenerateKey() (key *Key, file string, err error) {
	id, err := age.GenerateHybridIdentity()
	if err != nil {
		return nil, "", fmt.Errorf("generate a backup key: %w", err)
	}
	key = &Key{id, &PublicKey{id.Recipient(), id.Recipient().String()}}
	return key, fmt.Sprintf("# objstore %s. Backups cannot be restored without this file.\n%s\n", key, id), nil
}

// ParsePublicKey reads one age recipient. It refuses a secret key.
func ParsePublicKey(text string) (*PublicKey, error) {
	if r, err := age.ParseHybridRecipient(text); err == nil {
		return &PublicKey{r, r.String()}, nil
	}
	if r, err := age.ParseX25519Recipient(text); err == nil { //nolint:staticcheck // operators may already use such a key
		return &PublicKey{r, r.String()}, nil
	}
	return nil, errors.New("not a public backup key")
}

// parseKeyFile reads a file with one secret or public key. The Key is nil for a public one. Errors never quote the text.
func parseKeyFile(text string) (*Key, *PublicKey, error) {
	var lines []string
	for line := range strings.Lines(text) {
		if line = parse.Trim(line); line != "" && line[0] != '#' {
			lines = append(lines, line)
		}
	}
	if len(lines) != 1 {
		return nil, nil, fmt.Errorf("has %d lines that are not comments, expected one key", len(lines))
	}
	if id, err := age.ParseHybridIdentity(lines[0]); err == nil {
		public := &PublicKey{id.Recipient(), id.Recipient().String()}
		return &Key{id, public}, public, nil
	}
	if id, err := age.ParseX25519Identity(lines[0]); err == nil {
		public := &PublicKey{id.Recipient(), id.Recipient().String()}
		return &Key{id, public}, public, nil
	}
	public, err := ParsePublicKey(lines[0])
	if err != nil {
		return nil, nil, errors.New("does not contain a complete backup key")
	}
	return nil, public, nil
}

// ReadKeyFile reads a secret or a public key. The Key is nil if the file has only the public one.
func ReadKeyFile(path string) (*Key, *PublicKey, error) {
	text, err := parse.TextFile(path)
	if err != nil {
		return nil, nil, fmt.Errorf("cannot read the backup key: %w", err)
	}
	key, public, err := parseKeyFile(string(text))
	if err != nil {
		return nil, nil, fmt.Errorf("%s %w; use a file from: objstore admin backup keygen", path, err)
	}
	return key, public, nil
}

// ReadKey reads a secret key.
func ReadKey(path string) (*Key, error) {
	key, _, err := ReadKeyFile(path)
	if err == nil && key == nil {
		err = fmt.Errorf("%s is a public key, which cannot decrypt; use the secret key file", path)
	}
	return key, err
}
