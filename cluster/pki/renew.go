package pki

import (
	"bytes"
	"crypto/x509"
	"time"

	"objstore/internal/oerr"
)

// renewBefore is the remaining validity at which a node certificate is renewed.
const renewBefore = nodeLifetime / 2

// Expiry returns the end of the current node certificate's validity.
func (c *Credentials) Expiry() time.Time { return c.pair.Load().Leaf.NotAfter }

// CAExpiry returns the end of the cluster CA's validity. No node certificate is accepted after it.
func (c *Credentials) CAExpiry() time.Time { return c.ca.NotAfter }

// RenewalDue reports whether the certificate should be renewed: it is past half its lifetime, or not yet valid.
// It reports false if a new certificate would not help, because the CA's own validity is the limit.
func (c *Credentials) RenewalDue(now time.Time) bool {
	leaf := c.pair.Load().Leaf
	if now.Before(c.ca.NotBefore) || now.After(c.ca.NotAfter) {
		return false
	}
	return now.Before(leaf.NotBefore) || leaf.NotAfter.Sub(now) < renewBefore && leaf.NotAfter.Before(c.ca.NotAfter)
}

// Renew signs a new certificate for the node's key. New connections use it, and Write saves it. Open connections
// are not affected.
//
// The certificate is valid from the CA's start, not from now. A clock that is years ahead therefore cannot produce a
// certificate that other nodes reject as not yet valid.
func (c *Credentials) Renew(ca *CA, now time.Time) error {
	const op = "pki.renew"
	if !bytes.Equal(ca.Cert.Raw, c.CACert) {
		return oerr.Errorf(op, oerr.InvalidArgument, "the %s did not issue the certificate of node %d", ca, c.Node)
	}
	notAfter := now.Add(nodeLifetime)
	if notAfter.After(ca.Cert.NotAfter) {
		notAfter = ca.Cert.NotAfter
	}
	pair := *c.pair.Load()
	der, err := ca.signNode(c.Node, pair.Leaf.PublicKey, ca.Cert.NotBefore, notAfter)
	if err != nil {
		return oerr.Wrap(op, err)
	}
	if pair.Leaf, err = x509.ParseCertificate(der); err != nil {
		return oerr.E(op, oerr.Internal, err)
	}
	pair.Certificate = [][]byte{der, c.CACert}
	c.pair.Store(&pair)
	return nil
}
