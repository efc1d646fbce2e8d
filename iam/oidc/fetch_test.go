package oidc

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"objstore/iam/oidc/oidctest"
	"objstore/internal/base/dnscache"
	"objstore/internal/base/dnscache/dnstest"
)

func TestKeysAreFetchedWhileNameServersAreSlowOrSilent(t *testing.T) {
	server := oidctest.Serve(t)
	issuer := strings.Replace(server.URL, "127.0.0.1", "provider.test", 1)
	dnstest.OutlastsNameServers(t, func(t *testing.T, names *dnscache.Cache) func() error {
		f, err := newFetcherWithNames(Config{Issuer: issuer, CA: server.CA}, names)
		if err != nil {
			t.Fatal(err)
		}
		transport := f.client.Transport.(*http.Transport)
		transport.TLSClientConfig.ServerName = "127.0.0.1"
		transport.Proxy = nil
		keys := newRemoteKeys(f, "", time.Now)
		return func() error { return keys.refresh(t.Context()).err }
	})
}
