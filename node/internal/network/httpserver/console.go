package httpserver

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"objstore/console"
	"objstore/iam"
	"objstore/iam/policy"
	"objstore/internal/edge/forwarded"
	"objstore/internal/oerr"
)

// withConsole returns the handler of the admin port, with the console unless it is off.
func (s *Server) withConsole(d *Deps, adminAPI, s3API http.Handler) (http.Handler, error) {
	if d.Settings.Console == "off" {
		return adminAPI, nil
	}
	peers := func() map[string]string {
		const maxPeers = 8
		urls := map[string]string{}
		view := d.View()
		for _, id := range view.Members() {
			if n := view.Nodes[id]; n.Name != d.NodeName && len(urls) < maxPeers {
				urls[n.Name] = s.Scheme() + n.Admin
			}
		}
		return urls
	}
	pages, err := console.New(console.Config{
		Backend:     console.Backend{Admin: adminAPI, S3: s3API, Region: d.Settings.Region(), Node: d.NodeName, Version: s.cfg.Version, S3URL: s.s3URL, Peers: peers},
		AllowHTTP:   d.Settings.Console == "insecure",
		MemoryBytes: d.Settings.ConsoleBudgetBytes(),
		Identify:    d.Authority.Identify,
		Can:         offeredBy(d.Authority),
		SignOn:      d.SignOn,
		Audit:       d.Audit,
		Now:         time.Now,
	})
	if err != nil {
		return nil, err
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { pages.ServeHTTP(w, withPolicyBudget(r)) }), nil
}

type policyBudgetKey struct{}

// withPolicyBudget makes the questions of one page, which has several for each row, share a budget.
func withPolicyBudget(r *http.Request) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), policyBudgetKey{}, new(policy.Budget)))
}

// offeredBy returns console.Config.Can. It offers an action whose decision is unknown, because the
// API decides again and says why it refuses.
func offeredBy(a *iam.Authority) func(r *http.Request, who *iam.Identity, action, bucket, key string) bool {
	return func(r *http.Request, who *iam.Identity, action, bucket, key string) bool {
		if r.Context().Err() != nil {
			return true
		}
		budget, _ := r.Context().Value(policyBudgetKey{}).(*policy.Budget)
		err := a.Authorize(r.Context(), who, &iam.Request{Action: action, Bucket: bucket, Key: key,
			Context: requestContext{r}, Optional: true, Budget: budget})
		return !oerr.Is(err, oerr.PermissionDenied) || errors.Is(err, policy.ErrTooMuchWork)
	}
}

// s3URL returns the S3 endpoint for a browser. It keeps the browser's name for this node if that reaches the S3 port too.
// A trusted proxy is taken to serve S3 as it serves the console, on the node's port number.
func (s *Server) s3URL(r *http.Request) string {
	s3, _ := s.s3Listener.Addr().(*net.TCPAddr)
	reached, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	client, host := forwarded.Of(r), s3.IP.String()
	if client.Proxied || s3.IP.IsUnspecified() || (reached != nil && reached.IP.Equal(s3.IP)) {
		host = (&url.URL{Host: r.Host}).Hostname()
	}
	return client.Scheme() + "://" + net.JoinHostPort(host, strconv.Itoa(s3.Port))
}
