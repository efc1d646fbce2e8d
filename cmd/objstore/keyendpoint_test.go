package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/test/testport"
)

func TestEveryPrintedKeyHasAnS3Endpoint(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path != "/v1/info":
			_, _ = fmt.Fprint(w, `{"access_key":"NEW","secret_key":"hush","key":{"access_key":"NEW","secret_key":"hush"}}`)
		case strings.Contains(r.Header.Get("Authorization"), "LIMITED"):
			w.WriteHeader(http.StatusForbidden)
		default:
			_ = json.NewEncoder(w).Encode(admin.Info{AnsweredBy: 2, Nodes: []admin.NodeInfo{
				{ID: 1, S3: "127.0.0.1:7100", Admin: "127.0.0.1:7101"}, {ID: 2, S3: "127.0.0.1:7200", Admin: "127.0.0.1:7201"}}})
		}
	}))
	defer node.Close()
	const found, guessed = "http://127.0.0.1:7200", "http://127.0.0.1:9000"
	for _, c := range []struct{ key, variable, command, want string }{
		{"ROOT", node.URL, "user add alice", found},
		{"ROOT", node.URL, "key create alice", found},
		{"ROOT", node.URL, "key rotate-root", found},
		{"ROOT", testport.Reserve(t) + "," + node.URL, "key create alice", found},
		{"ROOT", testport.Reserve(t), "key create alice --endpoint " + node.URL, found},
		{"LIMITED", node.URL, "user add alice", guessed},
	} {
		environ := []string{"AWS_ACCESS_KEY_ID=" + c.key, "AWS_SECRET_ACCESS_KEY=secret", "AWS_REGION=north", adminEndpointSetting + "=" + c.variable}
		code, out, errs := run(t, environ, strings.Fields("admin "+c.command)...)
		if code != exitOK || !strings.HasSuffix(out, "\nexport AWS_ENDPOINT_URL="+c.want+"\nexport AWS_REGION=north\n") ||
			strings.Contains(out, "guess") != (c.want == guessed) {
			t.Errorf("%+v: status %d\n%s%s", c, code, out, errs)
		}
	}
}

func TestThePrintedEndpointKeepsAHostThatReachesTheS3Port(t *testing.T) {
	for name, c := range map[string]struct{ endpoint, s3, admin, want string }{
		"the certificate's name": {"https://n1.example.net:9001", "192.0.2.1:9100", "192.0.2.1:9001", "https://n1.example.net:9100"},
		"a management network":   {"http://n1-admin:9001", "192.0.2.1:9000", "198.51.100.1:9001", "http://192.0.2.1:9000"},
		"a tunnel":               {"http://localhost:8001", "192.0.2.1:9000", "192.0.2.1:9001", "http://192.0.2.1:9000"},
		"a local node":           {"https://localhost:9001", "127.0.0.1:9000", "127.0.0.1:9001", "https://localhost:9000"},
		"IPv6":                   {"http://[2001:db8::1]:9001", "[2001:db8::1]:9000", "[2001:db8::1]:9001", "http://[2001:db8::1]:9000"},
	} {
		if got := s3Beside(c.endpoint, admin.NodeInfo{S3: c.s3, Admin: c.admin}); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}
