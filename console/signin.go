package console

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"objstore/console/internal/ui"
	"objstore/iam"
	"objstore/iam/audit"
	"objstore/internal/base/parse"
	"objstore/internal/edge/forwarded"
	"objstore/internal/oerr"
)

const (
	maxSignInBytes  = 4 << 10
	identifyTimeout = 10 * time.Second
)

var (
	errSignedOut = &ui.Error{Status: http.StatusUnauthorized, Message: "Your session has ended. Sign in again."}
	errWrongKey  = &ui.Error{Status: http.StatusForbidden, Message: "The access key or the secret key is wrong, or the key is disabled or has expired."}
)

func (c *console) signInPage(call *ui.Call) error {
	switch {
	case call.Problem != nil:
	case call.Query("unsent") != "":
		call.Problem = &ui.Error{Status: http.StatusUnauthorized, Message: "Your session has ended, so nothing was changed. Sign in and try again."}
	case call.Query("ended") != "":
		call.Problem = errSignedOut
	}
	return c.renderSignIn(call, call.Query("next"))
}

// signInView is the data of sign-in.html. Strangers see it, so it names no provider and no role.
type signInView struct {
	Next         string
	SignOn       bool
	LeftProvider bool // a session from single sign-on has just ended
}

func (c *console) renderSignIn(call *ui.Call, next string) error {
	return call.Render("sign-in.html", "Sign in", signInView{next, c.cfg.SignOn.Provider != "", call.Query("left") != ""})
}

func (c *console) signIn(call *ui.Call) error {
	if err := call.ReadForm(maxSignInBytes); err != nil {
		return err
	}
	accessKey := parse.Trim(call.Field("access-key"))
	who, err := c.verify(call, accessKey, parse.Trim(call.Field("secret-key")))
	if err != nil {
		call.Problem = err
		return c.signInPage(call)
	}
	c.record(call.R, audit.Event{Outcome: audit.Allowed, User: who.Name, AccessKey: accessKey})
	c.endSessions(call.R)
	setSessionCookie(call, c.sessions.start(who, c.cfg.Now()), 0, usesHTTPS(call.R))
	return call.Redirect(afterSignIn(call.Query("next")), "")
}

// verify returns the holder of a key, within the limit on failures.
func (c *console) verify(call *ui.Call, accessKey, secret string) (*iam.Identity, error) {
	who, err := c.identify(call.R.Context(), accessKey, "")
	if err != nil {
		return nil, err
	}
	user, right := "", false
	if who != nil {
		user, right = who.ID, hasSecret(who, secret)
	}
	if wait := c.failures.admit(peer(call.R), user, !right, c.cfg.Now()); wait > 0 {
		seconds := int(math.Ceil(wait.Seconds()))
		call.W.Header().Set("Retry-After", strconv.Itoa(seconds))
		return nil, &ui.Error{Status: http.StatusTooManyRequests, Message: fmt.Sprintf("Too many sign-ins from your address have failed. Try again in %d s.", seconds)}
	}
	if right {
		return who, nil
	}
	// The access key is not logged: it may be a secret that was typed into the wrong field.
	c.record(call.R, audit.Event{Outcome: audit.Denied, Detail: "wrong access key or secret key"})
	return nil, errWrongKey
}

// identify returns the holder of a key, or nil if the key is not valid. An error means that this is unknown.
func (c *console) identify(ctx context.Context, accessKey, sessionToken string) (*iam.Identity, error) {
	ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
	defer cancel()
	who, err := c.cfg.Identify(ctx, accessKey, sessionToken)
	if oerr.Is(err, oerr.PermissionDenied) {
		return nil, nil
	}
	return who, err
}

func hasSecret(who *iam.Identity, secret string) bool {
	given, stored := sha256.Sum256([]byte(secret)), sha256.Sum256([]byte(who.Secret))
	return subtle.ConstantTimeCompare(given[:], stored[:]) == 1
}

func (c *console) record(r *http.Request, e audit.Event) {
	e.Time = c.cfg.Now()
	e.API = "console"
	e.Action = "console:SignIn"
	e.Remote = forwarded.Of(r).Remote
	c.cfg.Audit(e)
}

// authenticate sets call.Viewer. It checks the session's key or role at every request, so revoking it ends the session,
// even if it is valid again by then.
func (c *console) authenticate(call *ui.Call) error {
	cookies := call.R.CookiesNamed(cookieName(call.R))
	if len(cookies) > 1 { // a page on another port of this host can add a cookie, to put the user into another session
		return ui.Invalid("The browser sent two session cookies. Delete the cookies of this host, and sign in again.")
	}
	if len(cookies) == 0 {
		return errSignedOut
	}
	s := c.sessions.find(cookies[0].Value, c.cfg.Now())
	if s == nil {
		return errSignedOut
	}
	who, err := c.identify(call.R.Context(), s.who.AccessKey, s.token)
	if err != nil {
		return err
	}
	if !who.SameKey(s.who) || !hasSecret(who, string(s.who.Secret)) {
		c.endSessions(call.R)
		return errSignedOut
	}
	call.Viewer = &ui.Viewer{User: who.Name, UserID: who.ID, AccessKey: who.AccessKey, Secret: string(who.Secret), CSRFToken: s.csrfToken, SwapNotice: s.swapNotice,
		Can: func(action, bucket, key string) bool { return c.cfg.Can(call.R, who, action, bucket, key) }}
	if s.token != "" {
		call.Viewer.Token = s.token
		call.Viewer.Role = who.Role
		call.Viewer.Person = s.person
		call.Viewer.Expires = s.expires
	}
	return nil
}

func (c *console) signOut(call *ui.Call) error {
	c.endSessions(call.R)
	setSessionCookie(call, "", -1, usesHTTPS(call.R))
	if call.Viewer.Role != "" {
		return call.Redirect(ui.URL("sign-in", "left", "1"), "")
	}
	return call.Redirect(ui.URL("sign-in"), "")
}

func (c *console) endSessions(r *http.Request) {
	for _, cookie := range r.CookiesNamed(cookieName(r)) {
		c.sessions.end(cookie.Value)
	}
}

// cookieName contains the port, because a browser shares cookies among all ports of a host.
func cookieName(r *http.Request) string { return "objstore-console" + browserHost(r).Port() }

// usesHTTPS also recognizes a proxy that the node does not trust, but only in a request with an Origin, such as a POST.
func usesHTTPS(r *http.Request) bool {
	return encrypted(r) || strings.HasPrefix(r.Header.Get("Origin"), "https://")
}

func setSessionCookie(call *ui.Call, value string, maxAge int, secure bool) {
	//nolint:gosec // Secure is off only where plain HTTP is allowed
	http.SetCookie(call.W, &http.Cookie{Name: cookieName(call.R), Value: value, Path: ui.Root, MaxAge: maxAge,
		HttpOnly: true, Secure: secure, SameSite: http.SameSiteStrictMode})
}

// signInURL returns the sign-in page for a request without a session.
func signInURL(r *http.Request) string {
	next, ended := r.URL.RequestURI(), ""
	switch {
	case r.URL.Path == ui.URL("sign-out"):
		return ui.URL("sign-in")
	case r.Method != http.MethodGet:
		return ui.URL("sign-in", "unsent", "1")
	case r.URL.Path == ui.Root:
		next = ""
	case r.URL.Path == ui.URL("download"): // A file alone would leave the sign-in form on the screen.
		next = ui.URL("download", "page", "1") + "&" + r.URL.RawQuery
	}
	if len(r.CookiesNamed(cookieName(r))) > 0 {
		ended = "1"
	}
	return ui.URL("sign-in", "next", next, "ended", ended)
}

// afterSignIn returns next if it is a page of the console, and otherwise the first page.
func afterSignIn(next string) string {
	page, _, _ := strings.Cut(next, "?")
	if !strings.HasPrefix(page, ui.Root) || strings.Trim(page, "abcdefghijklmnopqrstuvwxyz/-") != "" {
		return ui.Root
	}
	return next
}
