package pki

import (
	"errors"
	"net/url"
	"testing"
	"time"

	"objstore/internal/base/claim"
	"objstore/internal/ident"
)

func TestBothEndsOfAHandshakeCheckTheStart(t *testing.T) {
	ca := newCA(t, ident.New())
	server, client := credentials(t, ca, 1, time.Now()), credentials(t, ca, 2, time.Now())
	current, old := &claim.Start{ID: ident.New(), Address: "[::1]:9002", Count: 2}, &claim.Start{ID: ident.New(), Address: "b:1"}
	accept := func(_ ident.Node, s claim.Start) error {
		if s != *current {
			return errors.New("superseded")
		}
		return nil
	}
	for _, c := range []struct {
		name           string
		server, client *claim.Start
		ok             bool
	}{
		{"current starts", current, current, true},
		{"an old server", old, current, false},
		{"an old client", current, old, false},
		{"a silent server", nil, current, false},
		{"a silent client", current, nil, false},
	} {
		if err := errors.Join(server.ShowStart(c.server, accept), client.ShowStart(c.client, accept)); err != nil {
			t.Fatal(err)
		}
		for _, proto := range []string{ProtoRPC, ProtoShard, ProtoRelay, ProtoClaim} {
			_, serverErr, clientErr := shake(t, server.ServerConfig(nil), client.ClientConfig(1, proto))
			if want := c.ok || proto == ProtoClaim; (serverErr == nil) != want || (clientErr == nil) != want {
				t.Errorf("%s on %s: the server says %v, the client %v", c.name, proto, serverErr, clientErr)
			}
		}
		if _, _, err := shake(t, server.ServerConfig(nil), JoinConfig(NewToken(ca.Cert.Raw))); err != nil {
			t.Errorf("%s: a joiner says %v", c.name, err)
		}
	}
}

func FuzzParseStart(f *testing.F) {
	f.Add("eyJpZCI6IjAxMDEwMTAxMDEwMTAxMDEwMTAxMDEwMTAxMDEwMTAxIiwiYWRkcmVzcyI6ImE6MSJ9")
	f.Fuzz(func(t *testing.T, text string) {
		if s, err := parseStart([]*url.URL{{Scheme: startScheme, Opaque: text}}); err == nil && (s.ID.IsZero() || s.Address == "") {
			t.Errorf("accepted %+v", s)
		}
	})
}
