package client

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"
)

func TestEachAddressOfANameIsANodeOverTLS(t *testing.T) {
	const name = "example.com" // in the certificate of httptest; never looked up
	port, reached := "0", make(chan string, 2)
	var server *httptest.Server
	for _, host := range []string{"127.0.0.2", "127.0.0.3"} {
		listener, err := net.Listen("tcp", host+":"+port)
		must(t, err)
		_, port, _ = net.SplitHostPort(listener.Addr().String())
		server = &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if r.TLS.ServerName != name || !strings.HasPrefix(r.Host, name) {
				t.Errorf("server name %q, Host %q", r.TLS.ServerName, r.Host)
			}
			reached <- host
		})}}
		server.StartTLS()
		defer server.Close()
	}
	endpoints, err := parseEndpoints("https://" + name + ":" + port)
	must(t, err)
	c := clientOf(t, Config{HTTPOnly: true}, succeed)
	c.nodes = newNodeSet(endpoints, lookupIn(new("127.0.0.2 127.0.0.3")), nil, nil)
	c.nodes.timing.checkEvery = time.Hour
	for _, n := range c.nodes.all() {
		if got := n.dialAddress(name + ":" + port); !strings.HasPrefix(got, "127.") {
			t.Fatalf("the client would dial %s", got)
		}
		n.plain.http.Transport.(*http.Transport).TLSClientConfig = server.Client().Transport.(*http.Transport).TLSClientConfig
	}
	must(t, errors.Join(runOperation(t, c, "get"), runOperation(t, c, "get")))
	if first, second := <-reached, <-reached; first == second {
		t.Errorf("both requests went to %s", first)
	}
}

func lookupIn(records *string) lookupFunc {
	return func(context.Context, string, string) (addrs []netip.Addr, err error) {
		for record := range strings.FieldsSeq(*records) {
			addrs = append(addrs, netip.MustParseAddr(record))
		}
		if addrs == nil {
			err = errors.New("no answer")
		}
		return addrs, err
	}
}

func TestNodesFollowDNSAndSurviveItsFailure(t *testing.T) {
	endpoints, err := parseEndpoints("http://store.invalid,http://store.invalid/")
	must(t, err)
	var records string
	s := newNodeSet(endpoints, lookupIn(&records), []*adapter{railAt("127.0.0.1")}, nil)
	defer func() { must(t, s.close()) }()
	for _, step := range [][2]string{
		{"", "store.invalid"},
		{"127.0.0.2 ::1 ::ffff:127.0.0.3", "127.0.0.2 127.0.0.3"},
		{"", "127.0.0.2 127.0.0.3"},
		{"127.0.0.3 127.0.0.4", "127.0.0.3 127.0.0.4"},
		{"::1", "[::1]"},
	} {
		records, s.mu.resolveAt = step[0], s.mu.resolveAt.Add(-resolveEvery)
		s.release(s.pick(&route{}), true)
		s.background.Wait()
		var hosts []string
		for _, n := range s.all() {
			hosts = append(hosts, strings.TrimPrefix(n.String(), "http://"))
		}
		if got := strings.Join(hosts, " "); got != step[1] {
			t.Errorf("after the records %q the nodes are %q, expected %q", step[0], got, step[1])
		}
	}
}

func FuzzEndpoints(f *testing.F) {
	for _, seed := range []string{"", ",", "\n", "n1, https://n2:9000/,", "[::1]:9000\nn2", "n1 n2"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, list string) {
		if endpoints, err := parseEndpoints(list); err == nil && (len(endpoints) == 0 || endpoints[0].Host == "") {
			t.Errorf("%q gives %v", list, endpoints)
		}
	})
}
