package httpserver

import (
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"objstore/cmd/objstore/internal/console"
	"objstore/cmd/objstore/internal/console/ui"
	"objstore/internal/iam"
	"objstore/internal/oerr"
)

// consoleBytesPerRequest sizes the console's memory by OBJ_MAX_REQUESTS, which follows the machine.
const consoleBytesPerRequest = 96 << 10

// withConsole returns the handler of the admin port, with the console unless it is off.
func (s *Server) withConsole(d *Deps, adminAPI, s3API http.Handler) (http.Handler, error) {
	if d.Settings.Console == "off" {
		return adminAPI, nil
	}
	return console.New(console.Config{
		Backend:     ui.Backend{Admin: adminAPI, S3: s3API, Region: d.Settings.Region(), Node: d.NodeName, Version: s.cfg.Version, S3URL: s.s3URL},
		AllowHTTP:   d.Settings.Console == "insecure",
		MemoryBytes: int64(d.Settings.MaxRequests) * consoleBytesPerRequest,
		Identify:    d.Authority.Identify,
		Can: func(r *http.Request, who *iam.Identity, action, bucket, key string) bool {
			err := d.Authority.Authorize(r.Context(), who, &iam.Request{Action: action, Bucket: bucket, Key: key, Context: requestContext{r}, Optional: true})
			return !oerr.Is(err, oerr.PermissionDenied) // if it is unknown, the API will say why
		},
		Audit: d.Audit,
		Now:   time.Now,
	})
}

// s3URL returns the S3 endpoint for a browser. It keeps the browser's name for this node if that reaches the S3 port too.
func (s *Server) s3URL(r *http.Request) string {
	s3, _ := s.s3Listener.Addr().(*net.TCPAddr)
	reached, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	host := s3.IP.String()
	if s3.IP.IsUnspecified() || reached != nil && reached.IP.Equal(s3.IP) {
		host = (&url.URL{Host: r.Host}).Hostname()
	}
	return s.Scheme() + net.JoinHostPort(host, strconv.Itoa(s3.Port))
}
