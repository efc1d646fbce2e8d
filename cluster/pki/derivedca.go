package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"io"
	"math/big"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// DeriveCA returns a CA, a seal key and a gossip key that depend only on the arguments, down to the certificate's bytes.
// Stopped nodes that share a secret seed can so change to the same new keys without trusting any old one.
func DeriveCA(cluster ident.ID, seed []byte, made time.Time) (ca *CA, sealKey, gossipKey []byte, err error) {
	const op = "pki.derive_ca"
	bytes, err := hkdf.Key(sha256.New, seed, cluster[:], "objstore derived generation", 3*SealKeySize+15)
	if err != nil {
		return nil, nil, nil, oerr.E(op, oerr.Internal, err)
	}
	sealKey = bytes[:32:32]
	gossipKey = bytes[32:64:64]
	scalar := bytes[64:96]
	number := bytes[96:]
	scalar[0] &= 0x7f // below the order of the curve
	key, err1 := ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar)
	model, err2 := NewCA(cluster, made)
	if err := errors.Join(err1, err2); err != nil {
		return nil, nil, nil, oerr.E(op, oerr.Internal, err)
	}
	tmpl := model.Cert
	tmpl.SerialNumber = new(big.Int).SetBytes(number)
	tmpl.PublicKey = nil
	tmpl.SubjectKeyId = nil
	tmpl.AuthorityKeyId = nil
	cert, err1 := x509.CreateCertificate(rand.Reader, tmpl, tmpl, key.Public(), deterministicSigner{key})
	keyDER, err2 := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(err1, err2); err != nil {
		return nil, nil, nil, oerr.E(op, oerr.Internal, err)
	}
	ca, err = ParseCA(cluster, cert, keyDER)
	return ca, sealKey, gossipKey, err
}

// deterministicSigner signs as in RFC 6979.
type deterministicSigner struct{ *ecdsa.PrivateKey }

// Sign implements crypto.Signer.
func (s deterministicSigner) Sign(_ io.Reader, digest []byte, opts crypto.SignerOpts) ([]byte, error) {
	return s.PrivateKey.Sign(nil, digest, opts)
}
