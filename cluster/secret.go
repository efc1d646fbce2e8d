package cluster

import (
	"fmt"
	"time"
)

// Secrets is what group 0 keeps for its nodes alone. It is reached only through View.Secrets and prints nothing.
type Secrets struct {
	CACert    []byte // DER of the cluster CA's certificate
	CAKey     []byte // the CA's private key, sealed (pki.Seal)
	GossipKey []byte // memberlist's first key; Reseal removes it, and nodes use the one in their credentials

	tokens map[string]tokenRow // join tokens that were not used, by hex SHA-256
}

// HasToken reports whether the join token with this hash (pki.HashSecret) is there to be used, as of this view. now is
// only this node's clock; whether a token has expired is the leader's to say.
func (v *View) HasToken(hash string, now time.Time) bool {
	t, ok := v.Secrets().tokens[hash]
	return ok && t.Expires > now.UnixMilli()
}

// Secrets returns the cluster's secrets as of this view. They are shared: never change them.
func (v *View) Secrets() Secrets {
	if v.secrets == nil {
		return Secrets{}
	}
	return v.secrets()
}

// String keeps the secrets out of logs.
func (Secrets) String() string { return "**redacted**" }

// GoString keeps the secrets out of %#v.
func (Secrets) GoString() string { return "**redacted**" }

// MarshalText keeps the secrets out of JSON.
func (Secrets) MarshalText() ([]byte, error) { return []byte("**redacted**"), nil }

// String summarises the view; it never holds a secret.
func (v *View) String() string {
	return fmt.Sprintf("cluster %s at index %d: %d nodes, %d drives, formed %t, profile %s, epoch %d, %d buckets",
		v.ClusterID, v.Index, len(v.Nodes), len(v.Drives), v.Formed, v.Profile, v.Epoch, len(v.Buckets))
}

// GoString is String: a view is too large to print, and holds credentials.
func (v *View) GoString() string { return v.String() }
