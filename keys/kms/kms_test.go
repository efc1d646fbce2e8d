package kms

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"objstore/cluster"
	"objstore/iam/iamtest"
	"objstore/internal/ident"
	"objstore/internal/keys/keyfile"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
)

var oldLine, newLine = strings.Repeat("1", 64) + "\n", strings.Repeat("ab", 32) + "\n"

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, kind oerr.Kind, text string) {
	t.Helper()
	if !oerr.Is(err, kind) || !strings.Contains(Explain(err), text) {
		t.Errorf("got %q (%s), want %q (%s)", Explain(err), oerr.KindOf(err), text, kind)
	}
}

func fileWith(t testing.TB, text string) string {
	path := filepath.Join(t.TempDir(), "secret")
	check(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func openFile(t testing.TB, text string) Backend {
	b, err := Open(Config{KeyFile: fileWith(t, text)})
	check(t, err)
	return b
}

func documentedVector(t testing.TB) []byte {
	page, err := os.ReadFile("../../docs/formats/keys.md")
	check(t, err)
	return regexp.MustCompile(`(?m)^file:.*`).Find(page)
}

func TestTheDocumentedVectorUnwrapsOnlyUnderItsName(t *testing.T) {
	b := openFile(t, oldLine+newLine)
	key, err := b.unwrap(t.Context(), "default", documentedVector(t))
	if err != nil || !bytes.Equal(key[:], bytes.Repeat([]byte{0x22}, 32)) {
		t.Errorf("got %x, %v", key[:], err)
	}
	_, err = b.unwrap(t.Context(), "other", documentedVector(t))
	wantError(t, err, oerr.KMSRefused, "did not wrap")
}

func TestKeyFilesAreReadAsPeopleSaveThem(t *testing.T) {
	key, wrapped, err := openFile(t, newLine).generate(t.Context(), "a", "")
	check(t, err)
	digits := strings.TrimSpace(newLine)
	for _, text := range []string{digits, "\ufeff " + strings.ToUpper(digits) + "\r\n\r\n", "# keys\n0x" + digits + " # May\n",
		"\xff\xfe" + strings.Repeat("a\x00b\x00", 32)} {
		if got, err := openFile(t, text).unwrap(t.Context(), "a", wrapped); err != nil || got != key {
			t.Errorf("%q: %v", text, err)
		}
	}
	for text, want := range map[string]string{"": "has no key", digits[2:]: "line 1", digits + digits: "line 1", oldLine + "ababz": "line 2"} {
		if _, err := Open(Config{KeyFile: fileWith(t, text)}); !strings.Contains(Explain(err), want) || strings.Contains(Explain(err), "abab") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestSecretsAreRefusedInADataFolder(t *testing.T) {
	t.Chdir(t.TempDir())
	check(t, os.MkdirAll("data/sub", 0o700))
	check(t, os.WriteFile("data/sub/key", []byte(oldLine), 0o600))
	check(t, os.WriteFile("data.key", []byte(oldLine), 0o600))
	check(t, os.Symlink("data/sub/key", "key"))
	check(t, os.Symlink("data", "drive"))
	for _, dirs := range [][]string{{"missing", "data"}, {"drive"}} {
		for _, path := range []string{"data/sub/key", "drive/sub/key", "key"} {
			_, err := Open(Config{KeyFile: path, DataDirs: dirs})
			wantError(t, err, oerr.Internal, "is in the data folder")
			_, err = Open(Config{VaultURL: "unused", VaultTokenFile: path, DataDirs: dirs})
			wantError(t, err, oerr.Internal, "is in the data folder")
		}
		_, err := Open(Config{KeyFile: "data.key", DataDirs: dirs})
		check(t, err)
	}
	check(t, cluster.WriteIdentity("data", cluster.Identity{ClusterID: ident.New(), DriveUUID: ident.New(),
		Node: 1, NodeName: "n1", Drive: 2, Incarnation: 1}))
	_, err := Open(Config{KeyFile: "key"})
	wantError(t, err, oerr.Internal, "is in the data folder")
}

func TestANodeWithAnotherKeyGeneratesNothing(t *testing.T) {
	c, ctx := iamtest.New(t, iamtest.Options{}), t.Context()
	stale := c.AddNode().Source
	check(t, NewKeyring(openFile(t, oldLine), c.Source).Add(ctx, "finance"))
	for want, b := range map[string]Backend{"lacks version": openFile(t, newLine), "has no master key": nil,
		"uses Vault": fakeVault(t, http.StatusOK, completeReply)} {
		r := NewKeyring(b, stale)
		for _, name := range []string{"default", "finance"} {
			_, _, err := r.Generate(ctx, name)
			wantError(t, err, oerr.KMSUnavailable, want)
		}
		wantError(t, r.Add(ctx, "more"), oerr.KMSUnavailable, want)
		cancelled, cancel := context.WithCancel(ctx)
		cancel()
		if _, _, err := r.Generate(cancelled, "default"); err == nil {
			t.Error("a cancelled call generated a key")
		}
		if r.Failures() != 2 {
			t.Errorf("%d failures were counted", r.Failures())
		}
	}
}

func TestOnlyWhatEveryNodeWouldRefuseIsRefused(t *testing.T) {
	c, ctx := iamtest.New(t, iamtest.Options{}), t.Context()
	right := NewKeyring(openFile(t, oldLine), c.Source)
	wrong := NewKeyring(openFile(t, newLine), c.Source)
	none := NewKeyring(nil, c.Source)
	unwrap := func(r *Keyring, name string, wrapped []byte) error {
		_, err := r.Unwrap(ctx, name, wrapped)
		return err
	}
	_, _, err := none.Generate(ctx, "default")
	wantError(t, err, oerr.KMSRefused, "has no master key") // nor has any other node
	_, wrapped, err := right.Generate(ctx, "default")
	check(t, err)
	wantError(t, unwrap(none, "default", wrapped), oerr.KMSUnavailable, "has no master key")
	wantError(t, unwrap(none, "removed", wrapped), oerr.KMSRefused, "there is no master key")
	wantError(t, unwrap(wrong, "default", wrapped), oerr.KMSUnavailable, "lacks version")
	wantError(t, unwrap(wrong, "default", Abandon(wrapped)), oerr.KMSRefused, "lacks version")
	check(t, unwrap(right, "default", Abandon(Abandon(wrapped))))

	denied, inVault := NewKeyring(fakeVault(t, http.StatusForbidden, deniedByPolicy), c.Source), []byte("vault:v1:AA==")
	wantError(t, unwrap(denied, "default", inVault), oerr.KMSRefused, "may not use")
	denied.SetOwnFaults([]string{"default"})
	wantError(t, unwrap(denied, "default", inVault), oerr.KMSUnavailable, "may not use")
	denied.SetOwnFaults(nil)
	wantError(t, unwrap(denied, "default", inVault), oerr.KMSRefused, "may not use")

	check(t, wrong.Remove(ctx, c.Source.View().MasterKeys["default"]))
	check(t, wrong.Add(ctx, "default"))
	wantError(t, unwrap(wrong, "default", wrapped), oerr.KMSRefused, "lacks version")
}

func TestARedirectNamesItsRemedy(t *testing.T) {
	_, _, err := fakeVault(t, http.StatusTemporaryRedirect, "").generate(t.Context(), "a", "")
	wantError(t, err, oerr.KMSUnavailable, "Vault Proxy")
}

func TestOnlyListedNamesWork(t *testing.T) {
	c, ctx := iamtest.New(t, iamtest.Options{}), t.Context()
	r, stale := NewKeyring(openFile(t, oldLine), c.Source), NewKeyring(openFile(t, oldLine), c.AddNode().Source)
	check(t, r.Add(ctx, "finance"))
	wantError(t, r.Add(ctx, "finance"), oerr.Conflict, "already exists")
	wantError(t, r.Add(ctx, "a/b"), oerr.InvalidArgument, "invalid master key name")
	_, _, err := r.Generate(ctx, "Finance")
	wantError(t, err, oerr.KMSRefused, "there is no master key")
	key, wrapped, err := r.Generate(ctx, "finance")
	check(t, err)
	_, err = stale.Unwrap(ctx, "finance", wrapped)
	check(t, err)

	row := c.Source.View().MasterKeys["finance"]
	check(t, r.Remove(ctx, row))
	_, err = r.Unwrap(ctx, "finance", wrapped)
	wantError(t, err, oerr.KMSRefused, "there is no master key")
	wantError(t, r.Advance(ctx, row, ""), oerr.NoSuchEntity, "there is no master key")
	c.Source.Fail(oerr.E("test", oerr.Unavailable, nil))
	_, err = r.Unwrap(ctx, "finance", wrapped)
	wantError(t, err, oerr.KMSUnavailable, "cannot read the list")
	c.Source.Fail(nil)

	check(t, r.Add(ctx, "finance"))
	wantError(t, r.Advance(ctx, row, ""), oerr.Conflict, "just been changed")
	if got, err := r.Unwrap(ctx, "finance", wrapped); err != nil || got != key {
		t.Errorf("after adding the key again: %v", err)
	}
}

const token = "test-token"

var completeReply = `{"data":{"ciphertext":"vault:v1:AA==","plaintext":"` + strings.Repeat("A", 43) + `="}}`

// fakeVault gives the answers that a real Vault cannot be made to give. e2e runs the real one.
func fakeVault(t *testing.T, status int, body string) Backend {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/moved" {
			t.Error("a redirect was followed")
		}
		w.Header().Set("Location", "/moved")
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}))
	t.Cleanup(server.Close)
	b, err := Open(Config{VaultURL: server.URL, VaultTokenFile: fileWith(t, token+"\r\n")})
	check(t, err)
	return b
}

func TestOddAnswersOfVaultAreNoKeys(t *testing.T) {
	for body, status := range map[string]int{
		"<html>": 200, `{"data":{"ciphertext":"vault:v1:AA==","plaintext":"AAAA"}}`: 200,
		strings.Repeat(" ", maxVaultReply) + completeReply: 200, completeReply: 307,
		`{"errors":["private words about ` + token + `"]}`: 500,
	} {
		_, _, err := fakeVault(t, status, body).generate(t.Context(), "a", "")
		wantError(t, err, oerr.KMSUnavailable, fmt.Sprint("answered ", status))
		if strings.Contains(Explain(err), token) || strings.Contains(fmt.Sprint(err), "private") {
			t.Errorf("%q and %q reveal too much", err, Explain(err))
		}
	}
}

func TestASilentVaultTimesOut(t *testing.T) {
	b, err := Open(Config{VaultURL: "http://pipe", VaultTokenFile: fileWith(t, token)})
	check(t, err)
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		b.(*vault).client.Transport.(*http.Transport).DialContext = func(context.Context, string, string) (net.Conn, error) {
			return near, nil
		}
		began := time.Now()
		_, _, err := b.generate(t.Context(), "a", "")
		wantError(t, err, oerr.KMSUnavailable, "cannot reach Vault")
		if time.Since(began) != vaultTimeout {
			t.Errorf("it took %s, want one timeout", time.Since(began))
		}
	})
}

func FuzzParseKeys(f *testing.F) {
	f.Add("# keys\n" + oldLine + newLine)
	f.Fuzz(func(t *testing.T, text string) {
		keys, err := keyfile.Parse[sse.Key](text)
		if (err == nil) != (len(keys) > 0) {
			t.Fatalf("%d keys, %v", len(keys), err)
		}
		for _, key := range keys {
			if !strings.Contains(strings.ToLower(text), fmt.Sprintf("%x", key[:])) {
				t.Fatal("a key is not in the text")
			}
		}
	})
}

func FuzzUnwrap(f *testing.F) {
	b := openFile(f, oldLine)
	f.Add(documentedVector(f))
	f.Add(documentedVector(f)[:22])
	f.Fuzz(func(t *testing.T, wrapped []byte) {
		key, err := b.unwrap(t.Context(), sse.DefaultKeyName, wrapped)
		if !Definite(err) && !bytes.Equal(key[:], bytes.Repeat([]byte{0x22}, 32)) {
			t.Fatalf("got another key, and the error %v", err)
		}
	})
}
