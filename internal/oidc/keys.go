package oidc

import (
	"crypto/rsa"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/go-jose/go-jose/v4"
)

const (
	maxKeys      = 100 // in a set
	maxKeysTried = 8   // for one token; a token without a key ID fits them all
	minRSABits   = 2048
	maxRSABits   = 8192
)

// keySet is the public signing keys of a JSON Web Key Set (RFC 7517).
type keySet []jose.JSONWebKey

// parseKeySet skips the keys that it cannot use, as section 5 asks. Its errors never quote the
// document, which may be a secret that was passed by mistake.
func parseKeySet(document []byte) (keySet, error) {
	var set struct{ Keys []json.RawMessage }
	if json.Unmarshal(document, &set) != nil || set.Keys == nil {
		return nil, errors.New(`the key set must be JSON of the form {"keys": [...]}, ` +
			"as from kubectl get --raw /openid/v1/jwks")
	}
	if len(set.Keys) > maxKeys {
		return nil, fmt.Errorf("the key set has more than %d keys", maxKeys)
	}
	var keys keySet
	for _, raw := range set.Keys {
		var secret struct{ D, K, Priv json.RawMessage }
		if json.Unmarshal(raw, &secret) == nil && len(secret.D)+len(secret.K)+len(secret.Priv) > 0 {
			return nil, errors.New("the key set has a private or symmetric key: use only public keys")
		}
		var key jose.JSONWebKey
		if key.UnmarshalJSON(raw) == nil && canVerify(&key) {
			keys = append(keys, jose.JSONWebKey{Key: key.Key, KeyID: key.KeyID, Algorithm: key.Algorithm})
		}
	}
	if len(keys) == 0 {
		return nil, errNoKeys
	}
	return keys, nil
}

var errNoKeys = errors.New("the key set has no signing key for ECDSA, Ed25519, or RSA with 2048 to 8192 bits")

func canVerify(key *jose.JSONWebKey) bool {
	if k, ok := key.Key.(*rsa.PublicKey); ok && (k.N.BitLen() < minRSABits || k.N.BitLen() > maxRSABits) {
		return false
	}
	return key.IsPublic() && key.Valid() && (key.Use == "" || key.Use == "sig") &&
		(key.Algorithm == "" || slices.Contains(algorithms, jose.SignatureAlgorithm(key.Algorithm)))
}

// CompactKeys returns a key set with only what verifying needs.
func CompactKeys(document string) (string, error) {
	keys, err := parseKeySet([]byte(document))
	if err != nil {
		return "", err
	}
	compact, err := json.Marshal(jose.JSONWebKeySet{Keys: keys})
	return string(compact), err
}

// verify returns the payload if one of the keys has signed it.
func (keys keySet) verify(signed *jose.JSONWebSignature) ([]byte, error) {
	header, tried := signed.Signatures[0].Header, 0
	fits := func(a, b string) bool { return a == "" || b == "" || a == b }
	for _, key := range keys {
		if tried < maxKeysTried && fits(key.KeyID, header.KeyID) && fits(key.Algorithm, header.Algorithm) {
			tried++
			if payload, err := signed.Verify(key.Key); err == nil {
				return payload, nil
			}
		}
	}
	return nil, invalid("no key of the role's provider has signed it; it has another issuer, or the keys have changed")
}
