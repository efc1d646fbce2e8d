package e2e

import (
	"bytes"
	"fmt"
	"testing"

	"objstore/internal/test/ssetest"
)

// An encrypted object can be lost in more ways than a plain one: its row has a salt, its key is in
// another row, and its shards are longer than its body. So the fault tests store both kinds. The
// invariant: a body is encrypted if and only if it begins with secretMark. A reader can thus tell
// what to expect without knowing which write it sees.
const (
	secretMark = "must-be-encrypted:"
	plainMark  = "may-be-in-plaintext:"

	sseHeader = "X-Amz-Server-Side-Encryption"
)

// marked returns an ID for rawBody, which repeats it throughout the body.
func marked(id string, encrypted bool) string {
	if encrypted {
		return secretMark + id
	}
	return plainMark + id
}

func isSecret(body []byte) bool { return bytes.HasPrefix(body, []byte(secretMark)) }

// encryptionFor returns the headers of the request that stores a body, or begins its upload. They
// ask for SSE-S3, whose ETags are those of plain objects.
func encryptionFor(body []byte) []string {
	if isSecret(body) {
		return []string{sseHeader, "AES256"}
	}
	return nil
}

// checkEncryption compares the encryption that a successful GET reports with its body's mark.
func (a rawAnswer) checkEncryption() error {
	if mode := a.header.Get(sseHeader); (mode != "") != isSecret(a.body) {
		return fmt.Errorf("the body that begins with %.40q has the encryption %q", a.body, mode)
	}
	return nil
}

// expectNoSecretOnDrives searches the drives of a stopped cluster. The plain bodies show that the
// search works.
func (c *cluster) expectNoSecretOnDrives(t *testing.T) {
	t.Helper()
	plain := false
	for _, n := range c.Nodes {
		for _, dir := range n.Data {
			found := ssetest.Search(t, dir, secretMark, plainMark)
			if path, ok := found[secretMark]; ok {
				t.Errorf("%s has the plaintext of an encrypted object", path)
			}
			plain = plain || found[plainMark] != ""
		}
	}
	if !plain {
		t.Error("the search of the drives finds no plain object either")
	}
}
