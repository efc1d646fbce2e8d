package pki

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"objstore/cluster/internal/durable"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// CredentialsFile is the name of a node's credentials in a data folder. Only its owner may read it (0600).
const CredentialsFile = "node.json"

const (
	fileFormat    = 1
	rotatedFormat = 2 // from the first key rotation on
	maxFileBytes  = 64 << 10
)

type credentialsFile struct {
	Format    uint32     `json:"format"`
	ClusterID ident.ID   `json:"cluster_id"`
	Node      ident.Node `json:"node"`
	CACert    []byte     `json:"ca_cert,omitempty"`
	Cert      []byte     `json:"cert,omitempty"`
	Key       []byte     `json:"key,omitempty"`
	SealKey   []byte     `json:"seal_key,omitempty"`
	GossipKey []byte     `json:"gossip_key,omitempty"`
	Keys      *Keyring   `json:"keys,omitempty"` // in rotatedFormat, instead of the five fields above
}

// Encode returns the content of the credentials file, with the current keys. It holds the private key, in plaintext unless
// SealWith was called.
func (c *Credentials) Encode() ([]byte, error) {
	k := c.Keyring()
	f := credentialsFile{Format: rotatedFormat, ClusterID: c.Cluster, Node: c.Node, Keys: &k}
	if g := k.Current; !k.Rotated() {
		f = credentialsFile{Format: fileFormat, ClusterID: c.Cluster, Node: c.Node, CACert: g.CACert, Cert: g.Cert, Key: g.Key,
			SealKey: g.SealKey, GossipKey: g.GossipKey}
	}
	content, err := json.MarshalIndent(f, "", "  ")
	if err != nil {
		return nil, err
	}
	return c.NodeKey().Seal(CredentialsFile, content)
}

// Write puts the credentials into a data folder, durably.
func (c *Credentials) Write(dir string) error {
	const op = "pki.write_credentials"
	b, err := c.Encode()
	if err != nil {
		return oerr.E(op, oerr.Internal, err)
	}
	if err := durable.WriteFile(filepath.Join(dir, CredentialsFile), append(b, '\n'), 0o600); err != nil {
		return oerr.E(op, oerr.Internal, err)
	}
	return nil
}

// OpenCredentials reads what Write wrote. A file that others may read is refused. If the file is sealed, it needs key, and
// the result is sealed with it.
func OpenCredentials(dir string, key *NodeKey) (*Credentials, error) {
	const op = "pki.read_credentials"
	path := filepath.Join(dir, CredentialsFile)
	st, err := os.Stat(path)
	if err != nil {
		return nil, oerr.E(op, oerr.Internal, err)
	}
	if mode := st.Mode().Perm(); mode&0o077 != 0 {
		return nil, oerr.Errorf(op, oerr.PermissionDenied, "%s: mode %#o, expected 0600: it holds a private key; if nobody has read it, run chmod 600", path, mode)
	}
	data, err := durable.ReadFile(path, maxFileBytes)
	if err != nil {
		return nil, oerr.E(op, oerr.Internal, err)
	}
	content, err := key.Open(CredentialsFile, data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	c, err := DecodeCredentials(content)
	if err != nil {
		return nil, oerr.Errorf(op, oerr.Corrupt, "%s: %w", path, err)
	}
	if _, sealed := SealedWith(data); sealed {
		c.SealWith(key)
	}
	return c, nil
}

// DecodeCredentials reads what Encode returned, unless it is sealed.
func DecodeCredentials(data []byte) (*Credentials, error) {
	const op = "pki.read_credentials"
	var f credentialsFile
	if err := decodeJoin(data, &f); err != nil {
		return nil, oerr.E(op, oerr.Corrupt, err)
	}
	if f.Format == rotatedFormat && f.Keys != nil {
		return NewCredentialsFrom(f.ClusterID, f.Node, *f.Keys)
	}
	if f.Format != fileFormat || f.Keys != nil {
		return nil, oerr.Errorf(op, oerr.Corrupt, "format %d, expected %d, or %d with keys", f.Format, fileFormat, rotatedFormat)
	}
	return NewCredentials(f.ClusterID, f.Node, f.CACert, f.Cert, f.Key, f.SealKey, f.GossipKey)
}
