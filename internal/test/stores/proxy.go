package stores

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"

	"objstore/internal/test/testcluster"
)

// Fault handles a request in place of a store. pass forwards it.
type Fault func(w http.ResponseWriter, q *http.Request, pass http.Handler)

// Through returns a handler that gives the server's requests to f.
func (s Server) Through(f Fault) http.Handler {
	pass := httputil.NewSingleHostReverseProxy(s.EndpointURL())
	pass.Transport = s.transport.Clone()
	pass.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	return http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) { f(w, q, pass) })
}

// Proxy serves s through f, by plain HTTP, until the test ends.
func (r *Rig) Proxy(s Server, f Fault) *httptest.Server {
	p := httptest.NewServer(s.Through(f))
	r.Cleanup(p.Close)
	return p
}

// WithoutTLS returns the URL of a plain HTTP proxy to an HTTPS server.
func (r *Rig) WithoutTLS(endpoint string, cert *testcluster.Certificate) string {
	target, err := url.Parse(endpoint)
	r.Check(err)
	pass := httputil.NewSingleHostReverseProxy(target)
	pass.Transport = cert.Transport()
	p := httptest.NewServer(pass)
	r.Cleanup(p.Close)
	return p.URL
}

// Reads reports whether a request changes nothing.
func Reads(q *http.Request) bool { return q.Method == http.MethodGet || q.Method == http.MethodHead }

// WritesObject reports whether a request changes an object or an upload.
func WritesObject(q *http.Request) bool {
	return !Reads(q) && strings.Contains(strings.Trim(q.URL.Path, "/"), "/")
}

// Edit forwards a request, and changes the response in place.
func Edit(w http.ResponseWriter, q *http.Request, pass http.Handler, change func(http.Header, []byte)) {
	answer := httptest.NewRecorder()
	pass.ServeHTTP(answer, q)
	change(answer.Header(), answer.Body.Bytes())
	maps.Copy(w.Header(), answer.Header())
	w.WriteHeader(answer.Code)
	_, _ = answer.Body.WriteTo(w) // the client may have left
}
