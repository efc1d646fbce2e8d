package kms

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"objstore/internal/base/dnscache"
	"objstore/internal/base/dnscache/dnstest"
	"objstore/internal/oerr"
)

func TestVaultIsReachedWhileNameServersAreSlowOrSilent(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Connection", "close")
		_, _ = fmt.Fprint(w, completeReply)
	}))
	defer server.Close()
	roots := x509.NewCertPool()
	roots.AddCert(server.Certificate())
	file := tokenFile(Config{VaultTokenFile: fileWith(t, token)})
	dnstest.OutlastsNameServers(t, func(t *testing.T, names *dnscache.Cache) func() error {
		v := newVault(strings.Replace(server.URL, "127.0.0.1", "vault.test", 1), file, roots, names)
		v.client.Transport.(*http.Transport).TLSClientConfig.ServerName = "127.0.0.1"
		return func() error {
			if _, _, err := v.generate(t.Context(), "a", ""); err != nil {
				return errors.New(Explain(err))
			}
			return nil
		}
	})
}

// deniedByPolicy is the same in Vault and OpenBao.
const deniedByPolicy = `{"errors":["1 error occurred:\n\t* permission denied\n\n"]}`

type vaultAnswer struct {
	status int // 0 drops the connection
	body   string
}

func vaultSays(status int, text string) vaultAnswer {
	return vaultAnswer{status, fmt.Sprintf(`{"errors":[%q]}`, text)}
}

var (
	refusalsOfAKey = []vaultAnswer{
		{403, deniedByPolicy},
		vaultSays(403, "2 errors occurred:\n\t* egp standard policy \"p\" evaluation resulted in denial.\n\nIts trace\n\t* permission denied\n\n"),
		vaultSays(400, "encryption key not found"),
		vaultSays(400, "ciphertext or signature version is disallowed by policy (too old)"),
		vaultSays(400, "invalid ciphertext: version is too new"),
		vaultSays(400, "no such key version"),
		vaultSays(400, "cipher: message authentication failed"),
		vaultSays(400, "refusing to use soft-deleted key"),
		vaultSays(400, "message encryption not supported for key type ed25519"),
		vaultSays(400, "missing 'context' for key derivation; the key was created using a derived key"),
	}
	outagesOfVault = []vaultAnswer{
		vaultSays(403, "2 errors occurred:\n\t* permission denied\n\t* invalid token\n\n"),
		vaultSays(403, "permission denied"), // an expired token in OpenBao, or one that is bound to another address
		vaultSays(404, `no handler for route "objstore/decrypt/a". route entry not found.`),
		vaultSays(400, "failed to parse JSON input: unexpected EOF"),
		vaultSays(412, "required index state not present"),
		vaultSays(429, `request path "objstore/decrypt/a": rate limit quota exceeded`),
		vaultSays(500, "encryption key not found"),
		vaultSays(503, "Vault is sealed"),
		{400, "Client sent an HTTP request to an HTTPS server."},
		{403, "<html>permission denied</html>"},
		{404, "404 page not found"},
		{404, `{"errors":[]}`},
		{502, deniedByPolicy},
		{307, ""},
		{204, ""},
		{200, `{"data":null,"wrap_info":{"token":"t"}}`},
		{200, completeReply[:40]},
		{0, ""},
	}
)

// scriptedVault gives these answers, and then complete ones. It counts the calls.
func scriptedVault(t *testing.T, answers ...vaultAnswer) (Backend, *atomic.Int64) {
	calls := new(atomic.Int64)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		a := vaultAnswer{http.StatusOK, completeReply}
		if n := int(calls.Add(1)); n <= len(answers) {
			a = answers[n-1]
		}
		if a.status == 0 {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(a.status)
		fmt.Fprint(w, a.body)
	}))
	t.Cleanup(server.Close)
	b, err := Open(Config{VaultURL: server.URL, VaultTokenFile: fileWith(t, token)})
	check(t, err)
	return b, calls
}

// forEachCall runs a test at once for each answer and each kind of call.
func forEachCall(t *testing.T, answers []vaultAnswer, test func(a vaultAnswer, call func(Backend) error) error) {
	ctx, wrapped := t.Context(), []byte("vault:v1:AA==")
	var tests sync.WaitGroup
	for name, call := range map[string]func(Backend) error{
		"generate": func(b Backend) error {
			_, _, err := b.generate(ctx, "a", "")
			return err
		},
		"unwrap": func(b Backend) error {
			_, err := b.unwrap(ctx, "a", wrapped)
			return err
		},
		"rewrap": func(b Backend) error {
			_, err := b.rewrap(ctx, "a", "", wrapped)
			return err
		},
	} {
		for _, a := range answers {
			tests.Go(func() {
				if err := test(a, call); err != nil {
					t.Errorf("%s, answered with %v: %v", name, a, err)
				}
			})
		}
	}
	tests.Wait()
}

func TestVaultsOwnRefusalOfAKeyIsFinal(t *testing.T) {
	forEachCall(t, refusalsOfAKey, func(a vaultAnswer, call func(Backend) error) error {
		b, calls := scriptedVault(t, a)
		if err := call(b); !oerr.Is(err, oerr.KMSRefused) || calls.Load() != 1 {
			return fmt.Errorf("%q after %d calls", Explain(err), calls.Load())
		}
		return nil
	})
}

func TestNoOtherAnswerOfVaultIsFinal(t *testing.T) {
	forEachCall(t, outagesOfVault, func(a vaultAnswer, call func(Backend) error) error {
		b, calls := scriptedVault(t, a, a)
		if err := call(b); !oerr.Is(err, oerr.KMSUnavailable) || Definite(err) || calls.Load() != 2 {
			return fmt.Errorf("%q (%s) after %d calls", Explain(err), oerr.KindOf(err), calls.Load())
		}
		return nil
	})
}

func TestOneFailedCallToVaultIsRepeated(t *testing.T) {
	forEachCall(t, outagesOfVault, func(a vaultAnswer, call func(Backend) error) error {
		b, _ := scriptedVault(t, a)
		return call(b)
	})
}

func FuzzVaultError(f *testing.F) {
	f.Add(403, "1 error occurred:\n\t* permission denied\n\n")
	f.Add(400, "encryption key not found")
	f.Fuzz(func(t *testing.T, status int, said string) {
		err := vaultError("decrypt", "a", status, said)
		mayRefuse := status == 400 || (status == 403 && !strings.Contains(said, "invalid token"))
		if !oerr.Is(err, oerr.KMSUnavailable) && (!mayRefuse || !oerr.Is(err, oerr.KMSRefused)) {
			t.Fatalf("got %v", err)
		}
	})
}
