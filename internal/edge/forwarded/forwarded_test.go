package forwarded

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/oerr"
)

func newProxies() *Proxies {
	return New([]netip.Prefix{netip.MustParsePrefix("10.0.0.0/30"), netip.MustParsePrefix("fd00::1/128")})
}

// send returns the client that a handler behind p sees. Each header is a line such as "Via: 1.1 a".
func send(p *Proxies, peer string, overTLS bool, headers ...string) (c Client, r *http.Request) {
	in := &http.Request{RemoteAddr: peer, Header: http.Header{}}
	if overTLS {
		in.TLS = &tls.ConnectionState{Version: tls.VersionTLS13}
	}
	for _, line := range headers {
		name, value, _ := strings.Cut(line, ": ")
		in.Header.Add(name, value)
	}
	p.Handler(http.HandlerFunc(func(_ http.ResponseWriter, out *http.Request) { c, r = Of(out), out })).ServeHTTP(nil, in)
	return c, r
}

// shown returns a condition key's value, or "?" if it refuses the request.
func shown(value string, err error) string {
	if oerr.Is(err, oerr.PermissionDenied) {
		return "?"
	}
	return value
}

const (
	proxy, outsider = "10.0.0.1:4000", "198.51.100.1:4000"
	xff, xfp        = headerFor + ": ", headerProto + ": "
)

func TestOnlyTrustedProxiesStateTheAddress(t *testing.T) {
	for _, c := range []struct {
		peer    string
		headers []string
		want    string // aws:SourceIp, and Remote
	}{
		{outsider, nil, "198.51.100.1 198.51.100.1:4000"},
		{"[fe80::1%eth0]:4000", nil, "fe80::1 [fe80::1%eth0]:4000"},
		{outsider, []string{xff + "10.9.9.9"}, "198.51.100.1 198.51.100.1:4000"},
		{outsider, []string{xff + "10.9.9.9, 10.0.0.1"}, "198.51.100.1 198.51.100.1:4000"},
		{proxy, []string{xff + "203.0.113.7"}, "203.0.113.7 203.0.113.7:0"},
		{"[::ffff:10.0.0.1]:4000", []string{xff + "::ffff:203.0.113.7"}, "203.0.113.7 203.0.113.7:0"},
		{"[fd00::1]:4000", []string{xff + "2001:DB8::7"}, "2001:db8::7 [2001:db8::7]:0"},
		{proxy, []string{xff + "[2001:db8::7]"}, "2001:db8::7 [2001:db8::7]:0"},
		{proxy, []string{xff + "[2001:db8::7]:55"}, "2001:db8::7 [2001:db8::7]:55"},
		{proxy, []string{xff + "203.0.113.7:55"}, "203.0.113.7 203.0.113.7:55"},
		{proxy, []string{xff + "10.9.9.9,203.0.113.7"}, "203.0.113.7 203.0.113.7:0"},
		{proxy, []string{xff + "10.9.9.9", xff + "203.0.113.7"}, "203.0.113.7 203.0.113.7:0"},
		{proxy, []string{xff + `"nonsense,, 203.0.113.7`}, "203.0.113.7 203.0.113.7:0"},
		{proxy, []string{xff + "10.9.9.9, 10.0.0.2, 203.0.113.7", xff + "10.0.0.2"}, "203.0.113.7 203.0.113.7:0"},
		{proxy, []string{xff + "203.0.113.7", "X-Real-Ip: 10.9.9.9", "Forwarded: for=10.9.9.9"}, "203.0.113.7 203.0.113.7:0"},
		{proxy, []string{xff + "10.0.0.2"}, "10.0.0.2 10.0.0.2:0"}, // a program on a proxy's host
		{proxy, nil, "? 10.0.0.1:4000"},
		{proxy, []string{"X-Real-Ip: 10.9.9.9", "Forwarded: for=10.9.9.9"}, "? 10.0.0.1:4000"},
		{proxy, []string{xff + "10.9.9.9, "}, "? 10.0.0.1:4000"},
		{proxy, []string{xff + "10.9.9.9", xff}, "? 10.0.0.1:4000"},
		{proxy, []string{xff + "10.9.9.9, unix:"}, "? 10.0.0.1:4000"},
		{proxy, []string{xff + "10.9.9.9, 0.0.0.0"}, "? 10.0.0.1:4000"},
		{proxy, []string{xff + "10.9.9.9, unknown, 10.0.0.2"}, "? 10.0.0.2:0"},
	} {
		client, r := send(newProxies(), c.peer, false, c.headers...)
		if got := shown(client.SourceIP()) + " " + client.Remote; got != c.want || r.RemoteAddr != c.peer {
			t.Errorf("%q from %s: got %s with RemoteAddr %s, want %s", c.headers, c.peer, got, r.RemoteAddr, c.want)
		}
	}
}

func TestOnlyTrustedProxiesStateTheScheme(t *testing.T) {
	const one, two = xff + "203.0.113.7", xff + "203.0.113.7, 10.0.0.2"
	for _, c := range []struct {
		peer    string
		tls     bool
		headers []string
		want    string // the scheme, aws:SecureTransport and s3:TlsVersion
	}{
		{outsider, false, []string{xfp + "https"}, "http false "},
		{outsider, true, []string{xfp + "http"}, "https true 1.3"},
		{proxy, false, []string{one, xfp + "HTTPS"}, "https true ?"},
		{proxy, true, []string{one, xfp + "https"}, "https true ?"},
		{proxy, true, []string{one, xfp + "http"}, "http false "},
		{proxy, false, []string{one, xfp + "https", xfp + "http"}, "http false "},
		{proxy, false, []string{one, xfp + "http, https"}, "https true ?"},
		{proxy, false, []string{two, xfp + "https"}, "https true ?"},
		{proxy, false, []string{two, xfp + "http, https"}, "http false "},
		{proxy, false, []string{two, xfp + "https, http"}, "http false "},
		{proxy, false, []string{two, xfp + "http, https, https"}, "https true ?"},
		{proxy, false, []string{two, xfp + "https, https", "x_forwarded_proto: https"}, "http false "},
		{proxy, false, []string{two, xfp + "https, https", "X-FORWARDED_PROTO: https"}, "http false "},
		{proxy, false, []string{two, xfp + "https, https", "X_Forwarded-Proto: https"}, "http false "},
		{proxy, false, []string{one, xfp + "https", "X_Forwarded_Proto: https"}, "https true ?"},
		{proxy, true, []string{one}, "http ? ?"},
		{proxy, true, []string{one, "Forwarded: proto=https", "X-Forwarded-Ssl: on", "X-Forwarded-Scheme: https"}, "http ? ?"},
		{proxy, true, []string{one, xfp + "https,"}, "http ? ?"},
	} {
		client, _ := send(newProxies(), c.peer, c.tls, c.headers...)
		if got := client.Scheme() + " " + shown(client.SecureTransport()) + " " + shown(client.TLSVersion()); got != c.want {
			t.Errorf("%q from %s, TLS %t: got %q, want %q", c.headers, c.peer, c.tls, got, c.want)
		}
	}
}

// Whatever a client puts into the headers, proxies that append to them give the same answer.
func FuzzAClientForgesNothing(f *testing.F) {
	f.Add("10.9.9.9, 10.0.0.2", "https, https", ", ", uint8(1))
	f.Add(`"[::1`, "", "\n", uint8(2))
	f.Fuzz(func(t *testing.T, addresses, schemes, separator string, hops uint8) {
		if separator != "\n" { // some proxies add a line, and others extend the last
			separator = ", "
		}
		addresses += separator + "203.0.113.7" + strings.Repeat(separator+"10.0.0.2", int(hops%4))
		for _, scheme := range []string{"http", "https"} {
			stated := schemes + separator + scheme + strings.Repeat(separator+"https", int(hops%4))
			c := newProxies().decide(&http.Request{RemoteAddr: proxy,
				Header: http.Header{headerFor: strings.Split(addresses, "\n"), headerProto: strings.Split(stated, "\n")}})
			if shown(c.SourceIP()) != "203.0.113.7" || c.Scheme() != scheme {
				t.Errorf("%q and %q give %+v", addresses, stated, c)
			}
			if c.claim == nil || len(c.claim.Addresses) == 0 || len(c.claim.Addresses) > maxClaimedAddresses+1 {
				t.Errorf("%q gives the claim %+v", addresses, c.claim)
			}
		}
		c, _ := send(newProxies(), proxy, false, xff+schemes) // as a broken proxy's text
		if address, err := c.SourceIP(); err == nil && address != c.Addr.String() {
			t.Errorf("%q gives %s for %s", schemes, address, c.Addr)
		}
	})
}

func TestWarningsNeedAConditionAndEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newProxies()
		judge := func(peer string, headers ...string) {
			c, _ := send(p, peer, false, headers...)
			shown(c.SourceIP())
			shown(c.SecureTransport())
		}
		expect := func(want string) {
			t.Helper()
			if got := fmt.Sprint(p.Warnings()); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		send(p, outsider, false, xff+"203.0.113.7")
		judge(outsider)
		judge(proxy, xff+"203.0.113.7, 10.0.0.2", xfp+"https")
		expect("[]")

		judge(outsider, "Via: 1.1 cache")
		time.Sleep(WarningLifetime - time.Second)
		judge(proxy)
		judge(proxy, xff+"203.0.113.7, 192.0.2.9", xfp+"http") // the outer proxy is not listed
		expect("[{no_address 10.0.0.1 1} {no_scheme 10.0.0.1 1} {untrusted 198.51.100.1 2} {untrusted 192.0.2.9 2}]")
		time.Sleep(time.Second)
		expect("[{no_address 10.0.0.1 1} {no_scheme 10.0.0.1 1} {untrusted 192.0.2.9 2}]")
		time.Sleep(WarningLifetime)
		expect("[]")
	})
}

func TestManyPeersNeitherGrowTheWarningsNorHideABusyProxy(t *testing.T) {
	p := newProxies()
	for i := range 1000 {
		peer := fmt.Sprintf("[2001:db8::%x]:1", i)
		if i < 2 {
			peer = outsider
		}
		c, _ := send(p, peer, false, xff+"10.9.9.9")
		shown(c.SourceIP())
	}
	got := p.Warnings()
	if len(got) != reportedPeers || got[0].Peer.String() != "198.51.100.1" || len(p.warnings.mu.peers[Untrusted]) != trackedPeers {
		t.Errorf("got %v of %d", got, len(p.warnings.mu.peers[Untrusted]))
	}
}

func TestATrustedProxyIsOneWithoutAnyHeader(t *testing.T) {
	for _, peer := range []string{proxy, outsider} {
		for _, headers := range [][]string{nil, {xfp + "http"}} {
			_, r := send(newProxies(), peer, false, headers...)
			if got := ThroughProxy(r.Context(), r.Header); got != (peer == proxy || headers != nil) {
				t.Errorf("%q from %s: got %t", headers, peer, got)
			}
		}
	}
}
