package pki

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

func fixedNodeKey(lines ...byte) *NodeKey {
	var keys [][]byte
	for _, b := range lines {
		keys = append(keys, bytes.Repeat([]byte{b}, SealKeySize))
	}
	return NewNodeKey("/etc/objstore/node.key", keys)
}

func TestASealedFileOpensOnlyWithItsKeyAndName(t *testing.T) {
	content := []byte(`{"secret":"text"}`)
	file, err := fixedNodeKey(1, 2).Seal("a.json", content)
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range []*NodeKey{fixedNodeKey(2), fixedNodeKey(2, 3)} {
		if got, err := key.Open("a.json", file); err != nil || !bytes.Equal(got, content) || key.Wrote(file) != (len(key.keys) == 1) {
			t.Errorf("with %d lines: %q, %v", len(key.keys), got, err)
		}
	}
	for _, key := range []*NodeKey{nil, fixedNodeKey(1)} {
		if _, err := key.Open("a.json", file); !errors.Is(err, ErrNodeKey) || oerr.IsCorrupt(err) {
			t.Errorf("without the key: %v", err)
		}
		if got, err := key.Open("a.json", content); err != nil || !bytes.Equal(got, content) {
			t.Errorf("plaintext: %q, %v", got, err)
		}
	}
	if _, err := fixedNodeKey(2).Open("b.json", file); !oerr.IsCorrupt(err) || errors.Is(err, ErrNodeKey) {
		t.Errorf("under another name: %v", err)
	}
	if text := fmt.Sprintf("%v %+v %#v", fixedNodeKey(1), fixedNodeKey(1), fixedNodeKey(1)); text != "node key node key node key" {
		t.Errorf("printed as %s", text)
	}
}

// The file was sealed by this format's first version. Never replace it.
func TestTheGoldenSealedFileOpens(t *testing.T) {
	file, err := os.ReadFile(filepath.Join("testdata", "sealed.json"))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := fixedNodeKey(1).Open("credentials.json", file); err != nil || string(got) != `{"secret_key":"golden"}` {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestADerivedCADependsOnlyOnItsSeed(t *testing.T) {
	id, made := ident.New(), time.Now()
	derive := func(seed string) [][]byte {
		ca, sealKey, gossipKey, err := DeriveCA(id, []byte(seed), made)
		if err != nil {
			t.Fatal(err)
		}
		credentials(t, ca, 1, made)
		return [][]byte{ca.Cert.Raw, ca.Cert.RawSubjectPublicKeyInfo, sealKey, gossipKey}
	}
	first := derive("first")
	again := derive("first")
	other := derive("other")
	for i := range first {
		if !bytes.Equal(first[i], again[i]) || bytes.Equal(first[i], other[i]) {
			t.Errorf("part %d does not follow the seed", i)
		}
	}
}

func FuzzOpenSealedFile(f *testing.F) {
	key, content := fixedNodeKey(1), []byte("{}")
	file, err := key.Seal(CredentialsFile, content)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(file)
	f.Add([]byte(`{"sealed": "AQ=="}`))
	f.Fuzz(func(t *testing.T, file []byte) {
		got, err := key.Open(CredentialsFile, file)
		if _, sealed := SealedWith(file); err == nil && sealed && !bytes.Equal(got, content) {
			t.Errorf("opened as %q", got)
		}
	})
}
