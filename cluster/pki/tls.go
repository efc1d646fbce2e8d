package pki

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

// ALPN names of what runs on the internode port.
const (
	ProtoRPC   = "objstore-rpc/1"
	ProtoShard = "objstore-shard/1"
	ProtoRelay = "objstore-relay/1"
	ProtoJoin  = "objstore-join/1" // the only one open to a peer without a certificate
)

// Credentials is a node's identity in its cluster, with its key and what the cluster shares with its nodes. Make it by
// NewCredentials, or read it from disk. The exported keys are those it was made with. Renewals and
// key rotations do not change them, so a running node uses Keyring.
type Credentials struct {
	Cluster ident.ID
	Node    ident.Node
	CACert  []byte // DER
	Cert    []byte // DER
	SealKey []byte // unseals the CA key in group 0
	Gossip  []byte // memberlist's primary key

	updating *sync.Mutex // held while ring and pair are replaced
	ring     *atomic.Pointer[ring]
	pair     *atomic.Pointer[tls.Certificate] // the current certificate

	start *atomic.Pointer[startState] // holds nil until ShowStart

	nodeKey atomic.Pointer[NodeKey] // seals the credentials file; nil leaves it in plaintext

	initial *x509.Certificate // the leaf of pair until the keyring changes
	now     func() time.Time
}

// NewCredentials checks that certificate, key and CA belong together.
func NewCredentials(cluster ident.ID, node ident.Node, caCert, cert, key, sealKey, gossip []byte) (*Credentials, error) {
	return NewCredentialsFrom(cluster, node, Keyring{Current: Generation{CACert: caCert, Cert: cert, Key: key, SealKey: sealKey, GossipKey: gossip}})
}

// NewCredentialsFrom is NewCredentials for a cluster whose keys may have been rotated.
func NewCredentialsFrom(cluster ident.ID, node ident.Node, k Keyring) (*Credentials, error) {
	r, err := newRing(cluster, node, k)
	if err != nil {
		return nil, err
	}
	g := k.Current
	c := &Credentials{
		Cluster: cluster, Node: node, CACert: g.CACert, Cert: g.Cert, SealKey: g.SealKey, Gossip: g.GossipKey, now: time.Now,
		updating: new(sync.Mutex), ring: new(atomic.Pointer[ring]), pair: new(atomic.Pointer[tls.Certificate]),
		initial: r.pair.Leaf, start: new(atomic.Pointer[startState]),
	}
	c.ring.Store(r)
	c.pair.Store(r.pair)
	return c, nil
}

// String keeps the keys out of logs.
func (c *Credentials) String() string {
	return nodeURI(c.Cluster, c.Node).String()
}

// GoString keeps the keys out of %#v.
func (c *Credentials) GoString() string { return c.String() }

// ServerConfig is for the internode listener: TLS 1.3; rpc and shard connections need a node certificate of this
// cluster, join connections none. allow may refuse a node that group 0 has removed; nil allows all.
func (c *Credentials) ServerConfig(allow func(ident.Node) bool) *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		GetCertificate:         c.serverCertificate,
		NextProtos:             []string{ProtoRPC, ProtoShard, ProtoRelay, ProtoClaim, ProtoJoin},
		ClientAuth:             tls.RequestClientCert, // VerifyConnection decides: it knows the protocol
		SessionTicketsDisabled: true,                  // connections are long-lived, and each is to be verified anew
		VerifyConnection: func(cs tls.ConnectionState) error {
			switch cs.NegotiatedProtocol {
			case ProtoJoin:
				return nil
			case ProtoRPC, ProtoShard, ProtoRelay, ProtoClaim:
				peer, err := c.verify(cs, x509.ExtKeyUsageClientAuth)
				if err == nil && allow != nil && !allow(peer.Node) {
					err = oerr.Errorf("pki.server", oerr.PermissionDenied, "node %d is not allowed in this cluster any more", peer.Node)
				}
				return err
			}
			return oerr.Errorf("pki.server", oerr.PermissionDenied, "protocol %.60q is none of this port's", cs.NegotiatedProtocol)
		},
	}
}

// ClientConfig is for a connection to one node by one protocol (ProtoRPC or ProtoShard). The far end must prove to be
// exactly that node: addresses come from gossip and group 0, and prove nothing.
func (c *Credentials) ClientConfig(node ident.Node, proto string) *tls.Config {
	return c.MemberConfig(proto, func(peer ident.Node) error {
		if peer != node {
			return oerr.Errorf("pki.client", oerr.PermissionDenied, "the peer is node %d, expected node %d", peer, node)
		}
		return nil
	})
}

// keyExchanges are those that a node offers to another. With Go's default list, every handshake would also generate a
// P-384 key, which no node chooses.
var keyExchanges = []tls.CurveID{tls.X25519MLKEM768, tls.X25519}

// MemberConfig is for a connection to an address whose node is not known in advance. The far end must have a node
// certificate of this cluster. accept receives its number during the handshake and may refuse it.
// The configuration holds the current certificate, so make a new one for each connection.
func (c *Credentials) MemberConfig(proto string, accept func(ident.Node) error) *tls.Config {
	cert, silent := c.certificateFor(proto)
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		CurvePreferences:       keyExchanges,
		Certificates:           []tls.Certificate{*cert},
		NextProtos:             []string{proto},
		SessionTicketsDisabled: true,
		InsecureSkipVerify:     true, // there are no host names in it: VerifyConnection checks chain, cluster and node
		VerifyConnection: func(cs tls.ConnectionState) error {
			if silent != nil { // the client's certificate has not been sent yet
				return silent
			}
			if cs.NegotiatedProtocol != proto {
				return oerr.Errorf("pki.client", oerr.PermissionDenied, "the peer speaks protocol %.60q, expected %q", cs.NegotiatedProtocol, proto)
			}
			peer, err := c.verify(cs, x509.ExtKeyUsageServerAuth)
			if err != nil {
				return err
			}
			return accept(peer.Node)
		},
	}
}

// PeerOf says who is at the far end of a finished handshake, and verifies it again: it may be asked about a connection
// made under any configuration. A join connection is nobody's, whatever certificate came with it.
func (c *Credentials) PeerOf(cs tls.ConnectionState) (wire.Peer, error) {
	switch {
	case !cs.HandshakeComplete:
		return wire.Peer{}, oerr.Errorf("pki.peer", oerr.PermissionDenied, "the handshake is not complete")
	case cs.NegotiatedProtocol == ProtoJoin:
		return wire.Peer{Role: wire.RoleNone}, nil
	}
	return c.verify(cs, x509.ExtKeyUsageAny)
}

// verify checks the peer's certificate against the cluster CA, and its start, and returns whom it names.
func (c *Credentials) verify(cs tls.ConnectionState, usage x509.ExtKeyUsage) (wire.Peer, error) {
	const op = "pki.verify"
	if len(cs.PeerCertificates) == 0 {
		return wire.Peer{}, oerr.Errorf(op, oerr.PermissionDenied, "the peer sent no certificate")
	}
	leaf := cs.PeerCertificates[0]
	cas := c.ring.Load().cas
	if err := verifyChain(leaf, cas, usage, c.now()); err != nil {
		if len(cs.PeerCertificates) > 1 && !slices.ContainsFunc(cas, cs.PeerCertificates[1].Equal) && leaf.Issuer.CommonName == cas[0].Subject.CommonName {
			return wire.Peer{}, oerr.Errorf(op, oerr.PermissionDenied, "the peer has another CA of this cluster: one of the two nodes runs on "+
				"data folders from before a key rotation (docs/operations/encryption.md#rotate-the-clusters-keys): %w", err)
		}
		return wire.Peer{}, oerr.Errorf(op, oerr.PermissionDenied, "peer certificate: %w", err)
	}
	cluster, peer, err := peerOfCert(leaf)
	if err != nil {
		return wire.Peer{}, err
	}
	if cluster != c.Cluster {
		return wire.Peer{}, oerr.Errorf(op, oerr.PermissionDenied, "peer certificate of cluster %s, expected cluster %s", cluster, c.Cluster)
	}
	if err := c.checkStart(cs, peer.Node); err != nil {
		return wire.Peer{}, err
	}
	return peer, nil
}

// verifyChain accepts a certificate that is not valid yet. The cluster never issues one for later use, so either this
// node's clock is behind or the issuer's was ahead. Neither may cut a node off.
func verifyChain(leaf *x509.Certificate, cas []*x509.Certificate, usage x509.ExtKeyUsage, now time.Time) error {
	roots := x509.NewCertPool()
	for _, ca := range cas {
		roots.AddCert(ca)
	}
	for _, c := range append([]*x509.Certificate{leaf}, cas...) {
		if now.Before(c.NotBefore) {
			now = c.NotBefore
		}
	}
	_, err := leaf.Verify(x509.VerifyOptions{Roots: roots, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{usage}})
	return err
}

// JoinConfig is for a joiner's connection: it has no certificate, and knows the cluster by the CA fingerprint in its
// token. The far end must have a node certificate by that CA, so a token is never shown to anybody else.
func JoinConfig(t Token) *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		NextProtos:             []string{ProtoJoin},
		SessionTicketsDisabled: true,
		InsecureSkipVerify:     true, // VerifyConnection pins the CA
		VerifyConnection: func(cs tls.ConnectionState) error {
			const op = "pki.join"
			if cs.NegotiatedProtocol != ProtoJoin {
				return oerr.Errorf(op, oerr.PermissionDenied, "the peer speaks protocol %.60q, expected %q", cs.NegotiatedProtocol, ProtoJoin)
			}
			if len(cs.PeerCertificates) != 2 {
				return oerr.Errorf(op, oerr.PermissionDenied, "the peer sent %d certificates, expected a node's and its CA's", len(cs.PeerCertificates))
			}
			leaf, ca := cs.PeerCertificates[0], cs.PeerCertificates[1]
			if got := Fingerprint(ca.Raw); got != t.CA {
				return oerr.Errorf(op, oerr.PermissionDenied, "the peer's CA has fingerprint %x, the token expects %x: another cluster answers at this address, "+
					"or the cluster's keys were rotated and you need a new token", got, t.CA)
			}
			if err := verifyChain(leaf, []*x509.Certificate{ca}, x509.ExtKeyUsageServerAuth, time.Now()); err != nil {
				return oerr.Errorf(op, oerr.PermissionDenied, "peer certificate: %w", err)
			}
			_, _, err := peerOfCert(leaf)
			return err
		},
	}
}
