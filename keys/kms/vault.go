package kms

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"objstore/internal/base/dnscache"
	"objstore/internal/base/parse"
	"objstore/internal/base/retry"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
)

const (
	vaultTimeout     = 5 * time.Second // of one call, including its wait for a connection
	vaultConnections = 32
	maxVaultReply    = 16 << 10
	maxWrapped       = 512 // bytes that group 0 and buckets store of a wrapped key
)

// vault calls a transit engine. It never calls encrypt, which creates a key if the name is
// mistyped. Each of its calls can be repeated safely.
type vault struct {
	url    string // of the engine's mount
	token  secretFile
	client *http.Client
	names  *dnscache.Cache // nil without TLS, which alone proves that an old address is still Vault's
}

func tokenFile(cfg Config) secretFile {
	return newSecretFile("OBJ_KMS_VAULT_TOKEN_FILE", cfg.VaultTokenFile, cfg.DataDirs)
}

func readToken(f secretFile) (string, error) {
	token, err := f.read()
	if token = parse.Trim(token); err == nil && len(strings.Fields(token)) != 1 {
		err = fmt.Errorf("%s: %s must contain one token and nothing else", f.setting, f.path)
	}
	return token, err
}

// readRoots returns nil, the system's roots, for an empty path.
func readRoots(path string) (*x509.CertPool, error) {
	if path == "" {
		return nil, nil
	}
	pem, err := parse.PEMFile(path)
	if err != nil {
		return nil, fmt.Errorf("OBJ_KMS_VAULT_CA_FILE: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("OBJ_KMS_VAULT_CA_FILE: %s has no PEM certificate", path)
	}
	return roots, nil
}

func openVault(cfg Config) (Backend, error) {
	token := tokenFile(cfg)
	if _, err := token.read(); err != nil && !errors.Is(err, fs.ErrNotExist) { // the agent may still be logging in
		return nil, err
	}
	roots, err := readRoots(cfg.VaultCAFile)
	if err != nil {
		return nil, err
	}
	var names *dnscache.Cache
	if strings.HasPrefix(cfg.VaultURL, "https://") {
		names = dnscache.New(dnscache.ServicePatience)
	}
	return newVault(cfg.VaultURL, token, roots, names), nil
}

func newVault(mount string, token secretFile, roots *x509.CertPool, names *dnscache.Cache) *vault {
	return &vault{url: mount, token: token, names: names, client: &http.Client{
		Timeout: vaultTimeout,
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, TLSHandshakeTimeout: vaultTimeout,
			DialContext:     names.DialFunc(vaultTimeout),
			MaxConnsPerHost: vaultConnections, IdleConnTimeout: time.Minute, MaxResponseHeaderBytes: maxVaultReply},
		// A redirect would take the token to another server.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// vaultData is the body of a request, and the result in a reply.
type vaultData struct {
	Plaintext  []byte `json:"plaintext,omitempty"`
	Ciphertext string `json:"ciphertext,omitempty"`
}

func (d vaultData) hasKey() bool { return len(d.Plaintext) == len(sse.Key{}) }
func (d vaultData) hasWrapped() bool {
	return strings.HasPrefix(Version([]byte(d.Ciphertext)), "vault:")
}

func (v *vault) generate(ctx context.Context, name, _ string) (sse.Key, []byte, error) {
	d, err := v.call(ctx, "datakey/plaintext", name, nil, func(d vaultData) bool { return d.hasKey() && d.hasWrapped() })
	if err != nil {
		return sse.Key{}, nil, err
	}
	return sse.Key(d.Plaintext), []byte(d.Ciphertext), nil
}

func (v *vault) unwrap(ctx context.Context, name string, wrapped []byte) (sse.Key, error) {
	d, err := v.call(ctx, "decrypt", name, wrapped, vaultData.hasKey)
	if err != nil {
		return sse.Key{}, err
	}
	return sse.Key(d.Plaintext), nil
}

func (v *vault) rewrap(ctx context.Context, name, _ string, wrapped []byte) ([]byte, error) {
	d, err := v.call(ctx, "rewrap", name, wrapped, vaultData.hasWrapped)
	return []byte(d.Ciphertext), err
}

// DisabledInVault reports whether a version is known to be below its key's min_decryption_version.
// The nodes' token may not read that setting, but Vault checks it before it looks at a ciphertext.
func (r *Keyring) DisabledInVault(ctx context.Context, name, version string) bool {
	v, ok := r.backend.(*vault)
	if !ok {
		return false
	}
	_, err := v.unwrap(ctx, name, []byte(version+":AA=="))
	return err != nil && strings.Contains(Explain(err), "(too old)")
}

func (v *vault) call(ctx context.Context, action, name string, wrapped []byte, complete func(vaultData) bool) (vaultData, error) {
	request := vaultData{Ciphertext: string(wrapped)}
	if wrapped != nil && !request.hasWrapped() {
		return vaultData{}, lacks(Version(wrapped), "this node uses Vault, but needs version %s")
	}
	unavailable := func(err error) bool { return oerr.Is(err, oerr.KMSUnavailable) }
	return retry.OnceMore(ctx, unavailable, func() (vaultData, error) { return v.attempt(ctx, action, name, request, complete) })
}

func (v *vault) attempt(ctx context.Context, action, name string, request vaultData, complete func(vaultData) bool) (vaultData, error) {
	token, err := readToken(v.token)
	if err != nil {
		return vaultData{}, fail(oerr.KMSUnavailable, err, "this node cannot read its Vault token")
	}
	status, body, err := v.post(ctx, action+"/"+url.PathEscape(name), token, request)
	if err != nil {
		return vaultData{}, fail(oerr.KMSUnavailable, err, "this node cannot reach Vault")
	}
	var reply struct {
		Data   vaultData
		Errors []string
	}
	if json.Unmarshal(body, &reply) == nil && status == http.StatusOK && complete(reply.Data) {
		if n := len(reply.Data.Ciphertext); n > maxWrapped {
			return vaultData{}, fail(oerr.KMSRefused, nil, "Vault's key %q wraps a key into %d bytes, as large RSA keys do, "+
				"but at most %d can be stored: create it with the type aes256-gcm96", name, n, maxWrapped)
		}
		return reply.Data, nil
	}
	return vaultData{}, vaultError(action, name, status, strings.ReplaceAll(strings.Join(reply.Errors, "; "), token, "[token]"))
}

// A refusal is final: clients do not retry it, and it lets an operator abandon a bucket's key. But no
// status proves one. A proxy or a missing mount gives 404, a request that was cut off gives 400, and a
// dead token gives the same 403 as a policy. Only the texts differ. Vault and OpenBao report a policy's
// denial as a list of errors. For a dead token, Vault adds "invalid token" to that list, and OpenBao
// says only "permission denied".
//
// Invariant: an answer that is not known to refuse the key is an outage.
var (
	policyDenial = regexp.MustCompile(`(?s)^\d+ errors? occurred:.*\* permission denied`)
	keyRefusal   = regexp.MustCompile(`encryption key not found|no such key version|soft-deleted key|\(too old\)|` +
		`invalid ciphertext|message authentication failed|not supported for key type|missing 'context'`)
)

// vaultError tells a revoked key from an outage. said is empty unless the answer has Vault's form.
func vaultError(action, name string, status int, said string) error {
	cause := fmt.Errorf("%s answered %d %.200q", action, status, strings.Join(strings.Fields(said), " "))
	switch forbidden := status == http.StatusForbidden; {
	case forbidden && (said == "permission denied" || strings.Contains(said, "invalid token")):
		return fail(oerr.KMSUnavailable, cause, "this node's Vault token has expired or is invalid")
	case forbidden && policyDenial.MatchString(said):
		return fail(oerr.KMSRefused, cause, "this node's Vault token may not use master key %q", name)
	case status == http.StatusBadRequest && keyRefusal.MatchString(said):
		return fail(oerr.KMSRefused, cause, "master key %q is missing, wrong or revoked in Vault", name)
	case status == http.StatusNotFound:
		return fail(oerr.KMSUnavailable, cause, "no transit engine answers at this node's OBJ_KMS_VAULT_URL")
	case status == http.StatusTemporaryRedirect:
		return fail(oerr.KMSUnavailable, cause, "Vault answered with a redirect, as a standby does, and nodes follow none: "+
			"set OBJ_KMS_VAULT_URL to the active server or to a local Vault Proxy")
	}
	return fail(oerr.KMSUnavailable, cause, "Vault gave no usable answer for master key %q", name)
}

func (v *vault) post(ctx context.Context, path, token string, data vaultData) (status int, body []byte, err error) {
	if body, err = json.Marshal(data); err != nil {
		return 0, nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, v.url+"/"+path, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	if err := v.names.Await(ctx, request.URL.Hostname()); err != nil {
		return 0, nil, err
	}
	request.Header = http.Header{"X-Vault-Token": {token}, "X-Vault-Request": {"true"}, "Content-Type": {"application/json"},
		"Idempotency-Key": nil} // not sent; lets net/http replace an idle connection that Vault has closed
	response, err := v.client.Do(request)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	body, err = io.ReadAll(io.LimitReader(response.Body, maxVaultReply))
	return response.StatusCode, body, err
}
