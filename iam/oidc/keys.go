package oidc

import (
	"crypto/rsa"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"
)

const (
	maxKeys      = 100 // in a set
	maxKeysTried = 8   // for one token; a token without a key ID fits them all
	maxReasons   = 3   // in one error
	minRSABits   = 2048
	maxRSABits   = 8192
)

// keySet is the public signing keys of a JSON Web Key Set (RFC 7517).
type keySet struct {
	keys    []jose.JSONWebKey
	skipped []skippedKey
}

// skippedKey is a member of a key set that cannot verify tokens.
type skippedKey struct {
	number int // from 1
	id     string
	reason error
}

// parseKeySet skips the keys that it cannot use, as section 5 asks. Its errors quote no more of the
// document than key IDs, because it may be a secret that was passed by mistake.
func parseKeySet(document []byte) (keySet, error) {
	var members struct{ Keys []json.RawMessage }
	if json.Unmarshal(document, &members) != nil || members.Keys == nil {
		return keySet{}, errors.New(`the key set must be JSON of the form {"keys": [...]}, ` +
			"as from kubectl get --raw /openid/v1/jwks")
	}
	if len(members.Keys) > maxKeys {
		return keySet{}, fmt.Errorf("the key set has more than %d keys", maxKeys)
	}
	var set keySet
	for i, raw := range members.Keys {
		var head struct{ Kid, D, K, Priv any }
		filled := func(field any) bool { return field != nil && field != "" } // some serializers write every field
		if json.Unmarshal(raw, &head) == nil && (filled(head.D) || filled(head.K) || filled(head.Priv)) {
			return keySet{}, errors.New("the key set has a private or symmetric key: use only public keys")
		}
		if key, err := parseKey(raw); err == nil {
			set.keys = append(set.keys, key)
		} else {
			id, _ := head.Kid.(string)
			set.skipped = append(set.skipped, skippedKey{i + 1, id, err})
		}
	}
	if len(set.keys) == 0 {
		reasons := append([]string{""}, set.warnings()...)
		return keySet{}, fmt.Errorf("%w%s", errNoKeys, strings.Join(reasons[:min(len(reasons), 1+maxReasons)], "; "))
	}
	return set, nil
}

var errNoKeys = errors.New("the key set has no signing key for ECDSA, Ed25519, or RSA with 2048 to 8192 bits")

// keyFields are those that verifying needs. go-jose would also refuse a key for a flaw in its
// certificates or their thumbprints, and providers do publish those with padding or in hex.
var keyFields = []string{"kty", "kid", "use", "alg", "n", "e", "crv", "x", "y"}

// parseKey returns a key that can verify tokens, or the reason why it cannot.
func parseKey(raw []byte) (key jose.JSONWebKey, _ error) {
	var fields map[string]any
	if json.Unmarshal(raw, &fields) != nil {
		return key, errors.New("it is not a JSON object")
	}
	maps.DeleteFunc(fields, func(name string, _ any) bool { return !slices.Contains(keyFields, name) })
	for _, name := range []string{"n", "e", "x", "y"} {
		if number, ok := fields[name].(string); ok {
			fields[name] = strings.TrimRight(number, "=")
		}
	}
	if needed, err := json.Marshal(fields); err != nil || key.UnmarshalJSON(needed) != nil || !key.IsPublic() || !key.Valid() {
		return key, errors.New("it is not a complete public key of type RSA, EC (P-256, P-384, P-521) or OKP (Ed25519)")
	}
	switch k, isRSA := key.Key.(*rsa.PublicKey); {
	case key.Use != "" && key.Use != "sig":
		return key, errors.New(`its "use" is not "sig"`)
	case key.Algorithm != "" && !slices.Contains(algorithms, jose.SignatureAlgorithm(key.Algorithm)):
		return key, errors.New(`its "alg" is not a signature with RSA, ECDSA or Ed25519`)
	case isRSA && (k.N.BitLen() < minRSABits || k.N.BitLen() > maxRSABits):
		return key, fmt.Errorf("it has %d bits, but RSA needs %d to %d", k.N.BitLen(), minRSABits, maxRSABits)
	}
	key.Use = ""
	return key, nil
}

func (s keySet) warnings() (lines []string) {
	for _, k := range s.skipped {
		name := fmt.Sprint("key ", k.number)
		if k.id != "" {
			name += fmt.Sprintf(" (%.64q)", k.id)
		}
		lines = append(lines, fmt.Sprintf("%s is skipped, because %v", name, k.reason))
	}
	return lines
}

// CompactKeys returns a key set with only what verifying needs, and a line for each key that it skips.
func CompactKeys(document string) (_ string, warnings []string, _ error) {
	set, err := parseKeySet([]byte(document))
	if err != nil {
		return "", nil, err
	}
	compact, err := json.Marshal(jose.JSONWebKeySet{Keys: set.keys})
	return string(compact), set.warnings(), err
}

// verify returns the payload if one of the keys has signed it.
func (s keySet) verify(signed *jose.JSONWebSignature) ([]byte, error) {
	header, tried := signed.Signatures[0].Header, 0
	fits := func(a, b string) bool { return a == "" || b == "" || a == b }
	for _, key := range s.keys {
		if tried < maxKeysTried && fits(key.KeyID, header.KeyID) && fits(key.Algorithm, header.Algorithm) {
			tried++
			if payload, err := signed.Verify(key.Key); err == nil {
				return payload, nil
			}
		}
	}
	for _, k := range s.skipped {
		if k.id != "" && k.id == header.KeyID {
			return nil, invalid("the provider's key that it names is skipped, because %v", k.reason)
		}
	}
	return nil, invalid("no key of the role's provider has signed it; it has another issuer, or the keys have changed")
}
