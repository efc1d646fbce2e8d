package console

import (
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"objstore/iam/iamtest"
	"objstore/internal/edge/forwarded"
)

func newProxiedFixture(t *testing.T) *fixture {
	f := newFixture(t, false)
	f.handler = forwarded.New([]netip.Prefix{netip.MustParsePrefix("192.0.2.7/32"), netip.MustParsePrefix("127.0.0.1/32")}).Handler(f.handler)
	return f
}

func TestBehindATrustedProxySignInNeedsTheBrowsersTLS(t *testing.T) {
	proxy, browser := from("192.0.2.7:1"), header("X-Forwarded-For", "203.0.113.7")
	plain, https := header("X-Forwarded-Proto", "http"), header("X-Forwarded-Proto", "https")
	for name, c := range map[string]struct {
		options         []option
		allowed, secure bool
	}{
		"HTTPS to the proxy":                 {[]option{proxy, browser, https}, true, true},
		"HTTPS only from the proxy":          {[]option{proxy, browser, plain, overTLS}, false, false},
		"no stated scheme":                   {[]option{proxy, browser, overTLS}, false, false},
		"a proxy that is not listed":         {[]option{from("192.0.2.8:1"), browser, https}, false, false},
		"a browser on the proxy's host":      {[]option{proxy, header("X-Forwarded-For", "::1"), plain}, false, false},
		"a local proxy, claiming HTTPS":      {[]option{browser, https, plain}, false, false},
		"a local proxy, naming it localhost": {[]option{browser, plain}, false, false},
		"a tunnel beside a local proxy":      {nil, true, false},
	} {
		w := newProxiedFixture(t).trySignIn(iamtest.RootAccessKey, iamtest.RootSecret, c.options...)
		cookie, err := http.ParseSetCookie(w.Header().Get("Set-Cookie"))
		if (err == nil) != c.allowed || (c.allowed && cookie.Secure != c.secure) {
			t.Errorf("%s: status %d with cookie %v", name, w.Code, cookie)
		}
		if !c.allowed && !strings.Contains(w.Body.String(), "OBJ_TRUSTED_PROXIES") {
			t.Errorf("%s: the refusal does not name the setting: %s", name, w.Body)
		}
	}
}

func TestBehindATrustedProxyEachBrowserHasItsOwnSignInLimit(t *testing.T) {
	f := newProxiedFixture(t)
	try := func(addresses, secret string) int {
		return f.trySignIn(iamtest.RootAccessKey, secret, from("192.0.2.7:1"),
			header("X-Forwarded-For", addresses), header("X-Forwarded-Proto", "https")).Code
	}
	for range failureBurst {
		try("203.0.113.7", "wrong")
	}
	if got := f.events[0].Remote; got != "203.0.113.7:0" {
		t.Errorf("the audit log names %s", got)
	}
	if got := try("203.0.113.8, 203.0.113.7", iamtest.RootSecret); got != http.StatusTooManyRequests {
		t.Errorf("the same browser with a header of its own: status %d", got)
	}
	if got := try("203.0.113.8", iamtest.RootSecret); got != http.StatusSeeOther {
		t.Errorf("another browser: status %d", got)
	}
}
