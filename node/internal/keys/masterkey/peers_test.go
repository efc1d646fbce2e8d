package masterkey

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"objstore/keys/kms"
)

// A policy that all nodes share must not make them leave one by one, as each notices it.
func TestANodeVouchesOnlyIfItPassesTheSameTest(t *testing.T) {
	var denied atomic.Bool
	vault := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if denied.Load() && strings.Contains(r.URL.Path, "/rewrap/") {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		fmt.Fprintf(w, `{"data":{"ciphertext":"vault:v1:AA==","plaintext":"%s="}}`, strings.Repeat("A", 43))
	}))
	defer vault.Close()
	r, token := newRig(t, 0), filepath.Join(t.TempDir(), "token")
	r.check(os.WriteFile(token, []byte("token"), 0o600))
	backend, err := kms.Open(kms.Config{VaultURL: vault.URL, VaultTokenFile: token})
	r.check(err)
	for _, n := range r.nodes {
		n.deps.Keyring = kms.NewKeyring(backend, n.deps.Source)
	}
	n, asked := r.nodes[1], []sample{{Name: "default", Wrapped: []byte("vault:v1:AA=="), Only: true}}
	for _, want := range []bool{true, false, true} {
		denied.Store(!want)
		if got := n.usableElsewhere(t.Context(), n.deps.Source.View(), asked)["default"]; got != want {
			t.Errorf("usable is %t, want %t", got, want)
		}
	}
}
