package pki

import (
	"bytes"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// renewBefore is the remaining validity at which a node certificate is renewed.
const renewBefore = nodeLifetime / 2

// Expiry returns the end of the current node certificate's validity.
func (c *Credentials) Expiry() time.Time { return c.pair.Load().Leaf.NotAfter }

// CAExpiry returns the end of the cluster CA's validity. No node certificate is accepted after it.
func (c *Credentials) CAExpiry() time.Time { return c.ring.Load().cas[0].NotAfter }

// RenewalDue reports whether the certificate should be renewed: it is past half its lifetime, or not yet valid.
// It reports false if a new certificate would not help, because the CA's own validity is the limit.
func (c *Credentials) RenewalDue(now time.Time) bool {
	r := c.ring.Load()
	leaf, ca := r.pair.Leaf, r.cas[0]
	if now.Before(ca.NotBefore) || now.After(ca.NotAfter) {
		return false
	}
	return now.Before(leaf.NotBefore) || (leaf.NotAfter.Sub(now) < renewBefore && leaf.NotAfter.Before(ca.NotAfter))
}

// Renew signs a new certificate for the node's key. New connections use it, and Write saves it. Open connections
// are not affected.
//
// The certificate is valid from the CA's start, not from now. A clock that is years ahead therefore cannot produce a
// certificate that other nodes reject as not yet valid.
func (c *Credentials) Renew(ca *CA, now time.Time) error {
	const op = "pki.renew"
	return c.UpdateKeyring(func(k Keyring) (_ Keyring, err error) {
		if !bytes.Equal(ca.Cert.Raw, k.Current.CACert) {
			return k, oerr.Errorf(op, oerr.InvalidArgument, "the %s did not issue the certificate of node %d", ca, c.Node)
		}
		k.Current.Cert, err = ca.certifyOwn(c.Node, c.pair.Load().Leaf.PublicKey, now)
		return k, oerr.Wrap(op, err)
	})
}

// certifyOwn signs a certificate for the key of the node that holds ca.
func (ca *CA) certifyOwn(node ident.Node, key any, now time.Time) ([]byte, error) {
	notAfter := now.Add(nodeLifetime)
	if notAfter.After(ca.Cert.NotAfter) {
		notAfter = ca.Cert.NotAfter
	}
	return ca.signNode(node, key, ca.Cert.NotBefore, notAfter)
}

// NewNodeKey makes a key and its certificate for the node that holds ca.
func (ca *CA) NewNodeKey(node ident.Node, now time.Time) (cert, keyDER []byte, err error) {
	keyDER, csr, err := NewKey()
	if err != nil {
		return nil, nil, err
	}
	public, err := csrKey(csr)
	if err != nil {
		return nil, nil, err
	}
	cert, err = ca.certifyOwn(node, public, now)
	return cert, keyDER, err
}
