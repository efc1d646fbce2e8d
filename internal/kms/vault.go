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
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"objstore/internal/oerr"
	"objstore/internal/parse"
	"objstore/internal/sse"
)

const (
	vaultTimeout     = 5 * time.Second // of one call, including its wait for a connection
	vaultConnections = 32
	maxVaultReply    = 16 << 10
)

// vault calls a transit engine. It never calls encrypt, which creates a key if the name is
// mistyped. It does not retry: S3 clients do.
type vault struct {
	url    string // of the engine's mount
	token  secretFile
	client *http.Client
}

func openVault(cfg Config) (Backend, error) {
	token := newSecretFile("OBJ_KMS_VAULT_TOKEN_FILE", cfg.VaultTokenFile, cfg.DataDirs)
	if _, err := token.read(); err != nil && !errors.Is(err, fs.ErrNotExist) { // the agent may still be logging in
		return nil, err
	}
	var roots *x509.CertPool
	if cfg.VaultCAFile != "" {
		pem, err := parse.PEMFile(cfg.VaultCAFile)
		if err != nil {
			return nil, fmt.Errorf("OBJ_KMS_VAULT_CA_FILE: %w", err)
		}
		if roots = x509.NewCertPool(); !roots.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("OBJ_KMS_VAULT_CA_FILE: %s has no PEM certificate", cfg.VaultCAFile)
		}
	}
	return &vault{cfg.VaultURL, token, &http.Client{
		Timeout: vaultTimeout,
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, TLSHandshakeTimeout: vaultTimeout,
			DialContext:     (&net.Dialer{Timeout: vaultTimeout}).DialContext,
			MaxConnsPerHost: vaultConnections, IdleConnTimeout: time.Minute, MaxResponseHeaderBytes: maxVaultReply},
		// A redirect would take the token to another server.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}, nil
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

func (v *vault) call(ctx context.Context, action, name string, wrapped []byte, complete func(vaultData) bool) (vaultData, error) {
	request := vaultData{Ciphertext: string(wrapped)}
	if wrapped != nil && !request.hasWrapped() {
		return vaultData{}, fail(oerr.KMSRefused, nil, "wrong master key: this node uses Vault, but needs version %s", Version(wrapped))
	}
	token, err := v.token.read()
	if token = parse.Trim(token); err == nil && len(strings.Fields(token)) != 1 {
		err = fmt.Errorf("%s: %s must contain one token and nothing else", v.token.setting, v.token.path)
	}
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
		return reply.Data, nil
	}
	said := strings.ReplaceAll(strings.Join(reply.Errors, "; "), token, "[token]")
	cause := fmt.Errorf("%s answered %d %.200q", action, status, strings.Join(strings.Fields(said), " "))
	switch status {
	case http.StatusForbidden:
		return vaultData{}, fail(oerr.KMSRefused, cause, "this node's Vault token has expired, or may not use master key %q", name)
	case http.StatusBadRequest, http.StatusNotFound:
		return vaultData{}, fail(oerr.KMSRefused, cause, "master key %q is missing, wrong or revoked in Vault", name)
	}
	return vaultData{}, fail(oerr.KMSUnavailable, cause, "Vault gave no usable answer for master key %q", name)
}

func (v *vault) post(ctx context.Context, path, token string, data vaultData) (status int, body []byte, err error) {
	if body, err = json.Marshal(data); err != nil {
		return 0, nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, v.url+"/"+path, bytes.NewReader(body))
	if err != nil {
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
