package kms

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"objstore/internal/base/dnscache"
	"objstore/internal/base/dnscache/dnstest"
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
