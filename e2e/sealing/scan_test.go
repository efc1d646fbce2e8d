package sealing

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"objstore/cluster/pki"
	"objstore/internal/test/must"
)

// secrets maps a description to the bytes that must not be on a drive.
type secrets map[string][]byte

// addPrivateKey adds only the scalar, which is part of every DER and PEM form of the key.
func (s secrets) addPrivateKey(t *testing.T, name string, der []byte) {
	key, err := x509.ParsePKCS8PrivateKey(der)
	must.Succeed(t, err)
	s[name], err = key.(*ecdsa.PrivateKey).Bytes()
	must.Succeed(t, err)
}

// addKeys adds the secrets that a node uses now.
func (s secrets) addKeys(t *testing.T, creds *pki.Credentials) {
	g := creds.Keyring().Current
	s[fmt.Sprint("seal key ", g.Number)], s[fmt.Sprint("gossip key ", g.Number)] = g.SealKey, g.GossipKey
	s.addPrivateKey(t, fmt.Sprintf("key %d of node %d", g.Number, creds.Node), g.Key)
	if g.CAKey != nil {
		der, err := pki.Unseal(g.SealKey, creds.Cluster, g.CAKey)
		must.Succeed(t, err)
		s.addPrivateKey(t, fmt.Sprint("CA key ", g.Number), der)
	}
}

// textForms returns a secret in hex, and in base64 at each offset that it can have within a longer value.
func textForms(secret []byte) [][]byte {
	digits := hex.AppendEncode(nil, secret)
	forms := [][]byte{digits, bytes.ToUpper(digits)}
	for skip := range 3 {
		whole := secret[skip:]
		whole = whole[:len(whole)/3*3]
		forms = append(forms, base64.StdEncoding.AppendEncode(nil, whole), base64.URLEncoding.AppendEncode(nil, whole))
	}
	return forms
}

// foundIn reads every byte of every file, and returns a file for each secret that it finds.
func (s secrets) foundIn(t *testing.T, dirs ...string) map[string]string {
	found := map[string]string{}
	for _, dir := range dirs {
		must.Succeed(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				return err
			}
			content, err := os.ReadFile(path)
			content = bytes.TrimRight(content, "\x00") // preallocated space
			unwrapped := bytes.ReplaceAll(bytes.ReplaceAll(content, []byte(`\n`), nil), []byte("\n"), nil)
			for name, secret := range s {
				if bytes.Contains(content, bytes.TrimRight(secret, "\x00")) ||
					slices.ContainsFunc(textForms(secret), func(form []byte) bool { return bytes.Contains(unwrapped, form) }) {
					found[name] = path
				}
			}
			return err
		}))
	}
	return found
}

func (s secrets) wantNoneIn(t *testing.T, dirs ...string) {
	t.Helper()
	for name, path := range s.foundIn(t, dirs...) {
		t.Errorf("%s holds %s in plaintext", path, name)
	}
}

func (s secrets) wantAllIn(t *testing.T, dirs ...string) {
	t.Helper()
	if found := s.foundIn(t, dirs...); len(found) != len(s) {
		t.Errorf("the scan found only %v of %v", found, slices.Sorted(maps.Keys(s)))
	}
}

func TestTheScanFindsEveryForm(t *testing.T) {
	der, _, err := pki.NewKey()
	must.Succeed(t, err)
	s := secrets{}
	s.addPrivateKey(t, "key", der)
	block := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
	forms := [][]byte{der, block, fmt.Appendf(nil, "%q", block), fmt.Appendf(nil, "%x", der), fmt.Appendf(nil, "%X", der)}
	for skip := range 3 {
		forms = append(forms, base64.StdEncoding.AppendEncode(nil, der[skip:]), base64.RawURLEncoding.AppendEncode(nil, der[skip:]))
	}
	for _, form := range forms {
		dir := t.TempDir()
		must.Succeed(t, os.WriteFile(filepath.Join(dir, "file"), slices.Concat([]byte("before"), form, make([]byte, 9)), 0o600))
		s.wantAllIn(t, dir)
	}
}
