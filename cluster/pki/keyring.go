package pki

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// Generation is a node's copy of one set of the cluster's keys. A key rotation replaces all of
// them together. The byte slices are shared: never change them.
type Generation struct {
	Number uint32 `json:"number"`  // 0 for the keys that the cluster was created with
	CACert []byte `json:"ca_cert"` // DER
	// CAKey is group 0's copy of the CA key, sealed with SealKey. It lets the nodes keep their CA when
	// group 0 is restored from a backup of an earlier generation. Generation 0 has none.
	CAKey     []byte `json:"ca_key,omitempty"`
	Cert      []byte `json:"cert,omitempty"` // the node's, DER
	Key       []byte `json:"key,omitempty"`  // the node's, PKCS #8
	SealKey   []byte `json:"seal_key"`
	GossipKey []byte `json:"gossip_key"`
}

// Replaced returns what a node needs to accept g when it no longer uses it.
func (g Generation) Replaced() *Generation {
	return &Generation{Number: g.Number, CACert: g.CACert, SealKey: g.SealKey, GossipKey: g.GossipKey}
}

// String keeps the keys out of logs.
func (g Generation) String() string { return fmt.Sprintf("key generation %d", g.Number) }

// GoString keeps the keys out of %#v.
func (g Generation) GoString() string { return g.String() }

// Keyring holds the generations that a node accepts.
//
// Nodes cannot all change their keys at the same instant, so each goes through three states: it
// accepts Next while it uses Current, then uses the new generation while it accepts Previous, then
// forgets Previous. Group 0 lets no node take a step before all have saved the one before it
// (cluster.KeyRotation). So any two members accept the generation that the other uses.
type Keyring struct {
	Current  Generation  `json:"current"` // signs, seals and encrypts
	Next     *Generation `json:"next,omitempty"`
	Previous *Generation `json:"previous,omitempty"` // without Cert and Key
	// FormerCAs are the certificates of replaced CAs, oldest first. They verify backups, never peers.
	FormerCAs [][]byte `json:"former_cas,omitempty"`
}

// Rotated reports whether the keyring holds more than the cluster's first generation.
func (k Keyring) Rotated() bool {
	return k.Current.Number != 0 || k.Next != nil || k.Previous != nil || len(k.FormerCAs) > 0
}

// Accepted returns the generations, the current one first.
func (k Keyring) Accepted() []*Generation {
	return slices.DeleteFunc([]*Generation{&k.Current, k.Next, k.Previous}, func(g *Generation) bool { return g == nil })
}

// Has reports whether Find would find a generation. It does not allocate.
func (k Keyring) Has(number uint32) bool {
	return k.Current.Number == number || (k.Next != nil && k.Next.Number == number) || (k.Previous != nil && k.Previous.Number == number)
}

// Find returns the generation with this number, or nil.
func (k Keyring) Find(number uint32) *Generation {
	for _, g := range k.Accepted() {
		if g.Number == number {
			return g
		}
	}
	return nil
}

// SealKeys returns the accepted seal keys, the current one first.
func (k Keyring) SealKeys() (keys [][]byte) {
	for _, g := range k.Accepted() {
		keys = append(keys, g.SealKey)
	}
	return keys
}

// GossipKeys returns the accepted gossip keys, the current one first.
func (k Keyring) GossipKeys() (keys [][]byte) {
	for _, g := range k.Accepted() {
		keys = append(keys, g.GossipKey)
	}
	return keys
}

// Newer reports whether k is a later state of a node's keys than other.
func (k Keyring) Newer(other Keyring) bool {
	return slices.Compare(k.progress(), other.progress()) > 0
}

// progress rises with each step of a rotation.
func (k Keyring) progress() []uint32 {
	p := []uint32{k.Current.Number, 0, 0}
	if k.Next != nil {
		p[1] = k.Next.Number
	}
	if k.Previous == nil {
		p[2] = 1
	}
	return p
}

// ring is a checked Keyring.
type ring struct {
	Keyring
	cas  []*x509.Certificate // in the order of Accepted
	pair *tls.Certificate    // of Current
}

func newRing(cluster ident.ID, node ident.Node, k Keyring) (*ring, error) {
	const op = "pki.credentials"
	r := &ring{Keyring: k}
	for _, g := range k.Accepted() {
		ca, err := parseCACert(cluster, g.CACert)
		if err != nil {
			return nil, oerr.Wrap(op, err)
		}
		r.cas = append(r.cas, ca)
		if g != k.Previous {
			pair, err := nodePair(cluster, node, ca, g)
			if err != nil {
				return nil, err
			}
			if r.pair == nil {
				r.pair = pair
			}
		}
		if len(g.SealKey) != SealKeySize {
			return nil, oerr.Errorf(op, oerr.Corrupt, "seal key of %d bytes, expected %d", len(g.SealKey), SealKeySize)
		}
	}
	if (k.Next != nil && k.Next.Number <= k.Current.Number) || (k.Previous != nil && k.Previous.Number >= k.Current.Number) {
		return nil, oerr.Errorf(op, oerr.Corrupt, "the key generations are out of order: %v", k.Accepted())
	}
	return r, nil
}

// nodePair checks that a generation's certificate, key and CA belong together and to the node.
func nodePair(cluster ident.ID, node ident.Node, ca *x509.Certificate, g *Generation) (*tls.Certificate, error) {
	const op = "pki.credentials"
	leaf, err := x509.ParseCertificate(g.Cert)
	if err != nil {
		return nil, oerr.Errorf(op, oerr.Corrupt, "node certificate: %w", err)
	}
	priv, err := parseKey(g.Key)
	if err != nil {
		return nil, oerr.Wrap(op, err)
	}
	if !priv.PublicKey.Equal(leaf.PublicKey) {
		return nil, oerr.Errorf(op, oerr.Corrupt, "the key is not that of the node certificate")
	}
	if err := leaf.CheckSignatureFrom(ca); err != nil {
		return nil, oerr.Errorf(op, oerr.Corrupt, "node certificate: %w", err)
	}
	named, peer, err := peerOfCert(leaf)
	if err != nil || named != cluster || peer.Node != node {
		return nil, oerr.Errorf(op, oerr.Corrupt, "node certificate: read cluster %s and node %d, expected cluster %s and node %d", named, peer.Node, cluster, node)
	}
	// The CA goes along: a joiner has only its fingerprint.
	return &tls.Certificate{Certificate: [][]byte{g.Cert, g.CACert}, PrivateKey: priv, Leaf: leaf}, nil
}

// Keyring returns the node's keys as they are now. Until they first change, they are the exported
// fields of c.
func (c *Credentials) Keyring() Keyring {
	var k Keyring
	if c.ring != nil {
		r := c.ring.Load()
		k = r.Keyring
		if r.pair.Leaf != c.initial {
			return k
		}
	}
	k.Current.CACert = c.CACert
	k.Current.Cert = c.Cert
	k.Current.SealKey = c.SealKey
	k.Current.GossipKey = c.Gossip
	return k
}

// UpdateKeyring replaces the node's keys in memory with the result of change. No other change comes
// in between. New connections use the keys, and Write saves them.
func (c *Credentials) UpdateKeyring(change func(Keyring) (Keyring, error)) error {
	c.updating.Lock()
	defer c.updating.Unlock()
	k, err := change(c.Keyring())
	if err != nil {
		return err
	}
	r, err := newRing(c.Cluster, c.Node, k)
	if err != nil {
		return err
	}
	c.ring.Store(r)
	c.pair.Store(r.pair)
	return nil
}

// MarshalJSON returns Encode, so that whoever writes the credentials later writes their newest state.
func (c *Credentials) MarshalJSON() ([]byte, error) { return c.Encode() }
