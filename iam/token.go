package iam

import (
	"encoding/base64"
	"encoding/binary"
	"strconv"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/ident"
)

const (
	tokenVersion = 1
	roleVersion  = 2    // has a role in place of the access key, and a subject before the policy names
	maxToken     = 4096 // bytes
	tokenFields  = 7    // before the policy names
)

// claims are the contents of a session token. docs/formats/cluster.md has the layout.
type claims struct {
	key         keyRef // that created the session
	secret      cluster.SecretString
	expires     int64 // Unix seconds
	name        string
	policy      string
	subject     string   // of a role's session
	policyNames []string // folded
}

func (c *claims) encode() []byte {
	fields := []string{c.key.accessKey, string(c.key.generation[:]), c.key.userID, string(c.secret),
		strconv.FormatInt(c.expires, 10), c.name, c.policy}
	b := []byte{tokenVersion}
	if c.key.role != "" {
		b[0], fields[0] = roleVersion, c.key.role
		fields = append(fields, c.subject)
	}
	for _, field := range append(fields, c.policyNames...) {
		b = append(binary.AppendUvarint(b, uint64(len(field))), field...)
	}
	return b
}

func decodeClaims(b []byte) (*claims, bool) {
	if len(b) == 0 || (b[0] != tokenVersion && b[0] != roleVersion) {
		return nil, false
	}
	version := b[0]
	var fields []string
	for b = b[1:]; len(b) > 0; {
		size, n := binary.Uvarint(b)
		if n <= 0 || size > uint64(len(b[n:])) {
			return nil, false
		}
		b = b[n:]
		fields, b = append(fields, string(b[:size])), b[size:]
	}
	if len(fields) < tokenFields || len(fields[1]) != len(ident.ID{}) {
		return nil, false
	}
	expires, err := strconv.ParseInt(fields[4], 10, 64)
	c := &claims{key: keyRef{accessKey: fields[0], generation: ident.ID([]byte(fields[1])), userID: fields[2]},
		secret: cluster.SecretString(fields[3]), expires: expires, name: fields[5], policy: fields[6], policyNames: fields[tokenFields:]}
	if version == roleVersion {
		if fields[0] == "" || len(fields) == tokenFields {
			return nil, false
		}
		c.key.accessKey, c.key.role = "", fields[0]
		c.subject, c.policyNames = fields[tokenFields], fields[tokenFields+1:]
	}
	return c, err == nil
}

// sealToken encrypts claims with a key that is derived for the session's access key, so the token fits no other.
func sealToken(sealKey []byte, clusterID ident.ID, accessKey string, c *claims) (string, error) {
	key, err := pki.DeriveKey(sealKey, pki.PurposeSession, accessKey)
	if err != nil {
		return "", err
	}
	sealed, err := pki.Seal(key, clusterID, c.encode())
	return base64.RawURLEncoding.EncodeToString(sealed), err
}

// openTokenWith is openToken with any of a node's seal keys. It also returns that key's generation.
func openTokenWith(keys pki.Keyring, clusterID ident.ID, accessKey, token string) (*claims, uint32, bool) {
	for _, g := range keys.Accepted() {
		if c, ok := openToken(g.SealKey, clusterID, accessKey, token); ok {
			return c, g.Number, true
		}
	}
	return nil, 0, false
}

// openToken is the inverse of sealToken.
func openToken(sealKey []byte, clusterID ident.ID, accessKey, token string) (*claims, bool) {
	if len(token) > maxToken {
		return nil, false
	}
	sealed, err := base64.RawURLEncoding.Strict().DecodeString(token)
	if err != nil {
		return nil, false
	}
	key, err := pki.DeriveKey(sealKey, pki.PurposeSession, accessKey)
	if err != nil {
		return nil, false
	}
	plain, err := pki.Unseal(key, clusterID, sealed)
	if err != nil {
		return nil, false
	}
	return decodeClaims(plain)
}
