package s3

import (
	"strings"
	"testing"
)

// typedOrigins maps an AllowedOrigin to an Origin that it must admit, or to "" if it is refused.
var typedOrigins = map[string]string{
	"https://app.example/": "https://app.example", "https://app.example:443": "https://app.example",
	"HTTP://App.example:80/*": "http://app.example", "http://app.example:443": "http://app.example:443",
	"https://*.example:443/": "https://app.example", "*.example": "https://app.example", "null": "null",
	"https://bücher.example": "https://xn--bcher-kva.example", "http://[0:0::1]:80": "http://[::1]",
	"capacitor://localhost": "capacitor://localhost", "http://localhost:*": "http://localhost:3000",
	"app.example": "", "localhost:3000": "", "localhost:*": "", "app.*": "", "https://app.example/page": "",
	"https://": "", "https://a.example,b.example": "", "https://me@app.example": "", "https://*:443": "",
	"https://app.example:99999": "", "https://app.example?": "", "file://": "file://",
}

func corsDocument(origins ...string) string {
	return "<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>" +
		strings.Join(origins, "</AllowedOrigin><AllowedOrigin>") + "</AllowedOrigin></CORSRule></CORSConfiguration>"
}

func TestAnAllowedOriginMatchesABrowserOrIsRefused(t *testing.T) {
	s := startTeam(t)
	if a := s.expect(s.root, "(200)", "GET /bucket/key", ""); a.Header["Vary"] != nil {
		t.Error("a bucket without rules sends Vary")
	}
	preflight := func(code, origin string) {
		t.Helper()
		s.expect(nil, code, "OPTIONS /bucket/key", "", "Origin", origin, "Access-Control-Request-Method", "GET")
	}
	for typed, origin := range typedOrigins {
		t.Log(typed)
		if origin == "" {
			s.expect(s.root, "InvalidRequest", "PUT /bucket?cors", corsDocument(typed))
			continue
		}
		s.expect(s.root, "(200)", "PUT /bucket?cors", corsDocument(typed))
		preflight("(200)", origin)
		preflight("AccessForbidden", "https://app.example:8443")
		if got := s.expect(s.root, "(200)", "GET /bucket?cors", "").element("AllowedOrigin"); got != typed {
			t.Errorf("%s reads back as %s", typed, got)
		}
	}
	// An earlier release stored origins that are refused now.
	s.check(nil, s.cluster.Authority.SetCORS(t.Context(), "bucket", corsDocument("app.example", "https://old.example")))
	preflight("(200)", "https://old.example")
}

func FuzzBrowserOrigin(f *testing.F) {
	for typed := range typedOrigins {
		f.Add(typed)
	}
	f.Fuzz(func(t *testing.T, typed string) {
		origin, err := browserOrigin(typed)
		if err == nil && (origin == "" || !isASCII(origin) || strings.Count(origin, "*") > strings.Count(typed, "*")) {
			t.Errorf("%q became %q", typed, origin)
		}
	})
}
