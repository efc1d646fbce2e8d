package pki

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/json"
	"net/url"
	"slices"

	"objstore/internal/base/claim"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

// ProtoClaim is the ALPN name on which members agree which process is a node. It needs a member's certificate, but no
// accepted start.
const ProtoClaim = wire.ALPNClaim

const startScheme = "objstore-start"

// startState is what a process shows and checks in addition to the node certificate.
//
// Two processes can have the same node certificate, so each appends a third certificate to its chain that holds its
// claim.Start. Its own signature is not checked: the handshake signs the whole chain with the node's key.
type startState struct {
	cert   []byte // nil while the process must be silent
	accept func(ident.Node, claim.Start) error
}

// ShowStart makes new connections between members show own, and has accept check the start of the far end, if that
// shows one. accept is called during handshakes and by PeerOf, and must not block. With a nil own, handshakes fail,
// except those of ProtoJoin and ProtoClaim.
func (c *Credentials) ShowStart(own *claim.Start, accept func(ident.Node, claim.Start) error) error {
	state := &startState{accept: accept}
	if own != nil {
		var err error
		if state.cert, err = startCert(*own, c.pair.Load()); err != nil {
			return oerr.E("pki.show_start", oerr.Internal, err)
		}
	}
	c.start.Store(state)
	return nil
}

func startCert(s claim.Start, pair *tls.Certificate) ([]byte, error) {
	text, err := json.Marshal(s)
	if err != nil {
		return nil, err
	}
	tmpl := &x509.Certificate{SerialNumber: serial(), Subject: pkix.Name{CommonName: "objstore start"},
		NotBefore: pair.Leaf.NotBefore, NotAfter: pair.Leaf.NotAfter,
		URIs: []*url.URL{{Scheme: startScheme, Opaque: base64.RawURLEncoding.EncodeToString(text)}}}
	return x509.CreateCertificate(rand.Reader, tmpl, tmpl, pair.Leaf.PublicKey, pair.PrivateKey.(crypto.Signer))
}

func needsStart(proto string) bool { return proto != ProtoJoin && proto != ProtoClaim }

// certificateFor returns the chain to show on a protocol. With an error, it is the chain without a start.
func (c *Credentials) certificateFor(proto string) (*tls.Certificate, error) {
	pair, state := c.pair.Load(), c.start.Load()
	switch {
	case state == nil || !needsStart(proto):
		return pair, nil
	case state.cert == nil:
		return pair, oerr.Errorf("pki.start", oerr.Unavailable, "the other nodes have not accepted this process as node %d yet", c.Node)
	}
	longer := *pair
	longer.Certificate = append(slices.Clip(pair.Certificate), state.cert)
	return &longer, nil
}

// serverCertificate shows a start unless the client offers only protocols that need none.
func (c *Credentials) serverCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	if i := slices.IndexFunc(hello.SupportedProtos, needsStart); i >= 0 {
		return c.certificateFor(hello.SupportedProtos[i])
	}
	return c.pair.Load(), nil
}

// checkStart checks the start in the verified chain of a node.
func (c *Credentials) checkStart(cs tls.ConnectionState, node ident.Node) error {
	state := c.start.Load()
	if state == nil || !needsStart(cs.NegotiatedProtocol) || len(cs.PeerCertificates) < 3 {
		return nil
	}
	s, err := parseStart(cs.PeerCertificates[2].URIs)
	if err != nil {
		return oerr.Errorf("pki.start", oerr.PermissionDenied, "start of node %d: %w", node, err)
	}
	return state.accept(node, s)
}

func parseStart(uris []*url.URL) (claim.Start, error) {
	if len(uris) != 1 || uris[0].Scheme != startScheme {
		return claim.Start{}, oerr.Errorf("pki.start", oerr.InvalidArgument, "expected one URI name of scheme %s", startScheme)
	}
	text, err := base64.RawURLEncoding.DecodeString(uris[0].Opaque)
	if err != nil {
		return claim.Start{}, err
	}
	var s claim.Start
	if err := json.Unmarshal(text, &s); err != nil {
		return claim.Start{}, err
	}
	return s, s.Validate()
}
