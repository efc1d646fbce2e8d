package console

import (
	"context"
	"crypto/subtle"
	"embed"
	"errors"
	"net/http"
	"strings"
	"time"

	"objstore/console/internal/access"
	"objstore/console/internal/buckets"
	"objstore/console/internal/overview"
	"objstore/console/internal/rdma"
	"objstore/console/internal/traffic"
	"objstore/console/internal/transfer"
	"objstore/console/internal/ui"
	"objstore/iam"
	"objstore/iam/audit"
	"objstore/internal/oerr"
)

//go:embed *.html
var files embed.FS

const (
	minMemoryBytes = 48 << 20 // enough for one user to open the largest listing or lifecycle rules
	maxFormBytes   = 1 << 20  // enough for a page of selected keys
	contentPolicy  = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
		"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
)

// Backend is the node that serves the console.
type Backend = ui.Backend

// Config is what the console needs.
type Config struct {
	Backend   Backend
	AllowHTTP bool // other machines may sign in without TLS
	// MemoryBytes is the budget for all forms, API answers and pages. It is raised to minMemoryBytes.
	MemoryBytes int64
	// Identify is iam.Authority.Identify.
	Identify func(ctx context.Context, accessKey, sessionToken string) (*iam.Identity, error)
	// Can reports whether who may perform an action when it is sent like r.
	Can   func(r *http.Request, who *iam.Identity, action, bucket, key string) bool
	Audit audit.Recorder
	Now   func() time.Time

	SignOn SignOn
}

type console struct {
	cfg      Config
	site     *ui.Site
	sessions *sessionTable
	failures *limiter
	memory   *ui.Budget
	origins  *http.CrossOriginProtection
}

func sections() []ui.Section {
	return []ui.Section{overview.Section(), traffic.Section(), rdma.Section(), buckets.Section(), transfer.Section(), access.Section()}
}

// New returns the handler of the admin port: the console, and cfg.Backend.Admin for all other paths.
func New(cfg Config) (http.Handler, error) {
	all := sections()
	site, err := ui.NewSite(append(all, ui.Section{Files: files})...)
	if err != nil {
		return nil, err
	}
	c := &console{cfg: cfg, site: site, sessions: newSessionTable(), failures: newLimiter(), origins: http.NewCrossOriginProtection(),
		memory: ui.NewBudget(max(cfg.MemoryBytes, minMemoryBytes))}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /console/static/{name}", site.ServeStatic)
	mux.Handle("GET /console/sign-in", c.public(c.signInPage))
	mux.Handle("POST /console/sign-in", c.public(c.signIn))
	if err := c.routeSignOn(mux); err != nil {
		return nil, err
	}
	mux.Handle("POST /console/sign-out", c.private("", ui.Route{Handle: c.signOut}))
	mux.Handle("GET /console/{$}", c.private("", ui.Route{Handle: home}))
	mux.Handle(ui.Root, c.private("", ui.Route{Handle: notFound}))
	for _, section := range all {
		for _, route := range section.Routes {
			mux.Handle(route.Pattern, c.private(section.Name, route))
		}
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasPrefix(r.URL.Path+"/", ui.Root):
			setSecurityHeaders(w.Header())
			mux.ServeHTTP(w, r)
		case r.URL.Path == "/" && r.Method == http.MethodGet && strings.Contains(r.Header.Get("Accept"), "text/html"):
			http.Redirect(w, r, ui.Root, http.StatusFound)
		default:
			cfg.Backend.Admin.ServeHTTP(w, r)
		}
	}), nil
}

func setSecurityHeaders(h http.Header) {
	h.Set("Content-Security-Policy", contentPolicy)
	h.Set("Cache-Control", "no-store")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("X-Content-Type-Options", "nosniff")
}

// home leads to the first section that the user may see.
func home(call *ui.Call) error { return call.Redirect(call.Navigation()[0].Path, "") }

func notFound(*ui.Call) error {
	return &ui.Error{Status: http.StatusNotFound, Message: "The console has no such page."}
}

// public serves a route that needs no session.
func (c *console) public(handle func(*ui.Call) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		call := &ui.Call{W: w, R: r, Site: c.site, Backend: &c.cfg.Backend}
		defer func() { call.Memory.Release() }()
		var err error
		switch {
		case !c.cfg.AllowHTTP && !encrypted(r) && !local(r):
			call.Problem = &ui.Error{Status: http.StatusForbidden, Message: "The console needs HTTPS, because your secret key would cross the network in plaintext."}
			err = call.Render("https.html", "HTTPS is required", adminPort(r))
		case c.origins.Check(r) != nil:
			err = &ui.Error{Status: http.StatusForbidden, Message: "Another site sent this request, so nothing was changed. Behind a proxy, pass the Host header on unchanged."}
		case strings.Count(r.URL.RawQuery, "&") >= ui.MaxFields:
			err = ui.Invalid("The address has more than %d parameters.", ui.MaxFields)
		default:
			err = handle(call)
		}
		if err != nil {
			call.Fail(err)
		}
	})
}

// private serves a route to signed-in users.
func (c *console) private(section string, route ui.Route) http.Handler {
	return c.public(func(call *ui.Call) error {
		call.Section = section
		err := c.admit(call, route)
		if err == nil {
			err = route.Handle(call)
		}
		switch {
		case err != nil && route.Script:
			call.Send(ui.StatusOf(err), "text/plain; charset=utf-8", []byte(call.Message(err)))
			return nil
		case errors.Is(err, errSignedOut) && !call.IsRefresh():
			return call.Redirect(signInURL(call.R), "")
		case oerr.Is(err, oerr.PermissionDenied) && call.R.Method == http.MethodGet:
			return &ui.Error{Status: http.StatusForbidden, Message: "You may not open this page: " + call.Message(err) + ". Ask an administrator for access."}
		}
		return err
	})
}

// admit makes the checks before a private route's handler, and reserves the request's memory.
func (c *console) admit(call *ui.Call, route ui.Route) error {
	if err := c.authenticate(call); err != nil {
		return err
	}
	call.Memory = c.memory.Reserve(call.R.Context(), call.Viewer.UserID)
	if err := call.Memory.Grow(ui.RequestCost); err != nil {
		return err
	}
	if call.R.Method == http.MethodGet || call.R.Method == http.MethodHead {
		return nil
	}
	if err := checkToken(call, route.Script); err != nil {
		return err
	}
	return c.authenticate(call) // the session may have ended while the form arrived
}

// checkToken refuses a change that lacks the session's CSRF token. SameSite cookies are not enough: a page on the S3 port is
// on the same site.
func checkToken(call *ui.Call, script bool) error {
	token := call.R.Header.Get("X-CSRF-Token")
	if !script {
		if err := call.ReadForm(maxFormBytes); err != nil {
			return err
		}
		token = call.Field("csrf")
	}
	if subtle.ConstantTimeCompare([]byte(token), []byte(call.Viewer.CSRFToken)) != 1 {
		return &ui.Error{Status: http.StatusForbidden, Message: "The page belongs to an earlier session, so nothing was changed. Reload it and try again."}
	}
	return nil
}
