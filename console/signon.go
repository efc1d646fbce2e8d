package console

import (
	"cmp"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"objstore/console/internal/ui"
	"objstore/iam"
	"objstore/iam/audit"
	"objstore/iam/oidc"
	"objstore/internal/base/fair"
	"objstore/internal/oerr"
)

// Single sign-on takes up to three requests:
//
//	POST sign-in/start     sets the pending cookie, and sends the browser to the provider
//	GET  sign-in/callback  redeems the provider's code for an ID token
//	POST sign-in/role      only if several roles admit the token
//
// The last one exchanges the ID token for a role's session through STS, so the console decides
// nothing about rights. Until then the node stores nothing, and strangers have no table to fill.
//
// Invariant: a browser gets a session only from a sign-in that it started itself, and it sees
// neither the ID token nor the session's secret key.
//
// The pending cookie holds one random seed, of which the state, the nonce and the PKCE verifier are
// hashes. It needs no signature: whoever changes it only spoils their own sign-in. A browser has one
// such cookie, so a second tab's sign-in voids the first. While a person chooses a role, the form
// carries the ID token, encrypted with a key of the process and bound to the seed.
//
// The client secret is a file, because in group 0 it would need sealing, resealing at each key
// rotation, and a format level. The console asks for no refresh token, which would be a long-lived
// credential for each person in the node's memory. A session therefore does not notice that the
// provider has removed the person, and the role's longest session bounds that delay.
const (
	signOnPath   = ui.Root + "sign-in/"
	callbackPath = signOnPath + "callback"

	pendingLifetime = 15 * time.Minute
	maxNextBytes    = 1 << 10                   // escaped, it must fit in a cookie of 4 KiB
	maxChoiceBytes  = oidc.MaxToken*4/3 + 1<<10 // a sealed token in base64, and a role
)

// Anyone can make the node ask the provider about a code. As in STS, addresses share a pool of
// places, and a failure keeps its place for redeemPause.
const (
	redeemPlaces = 32
	redeemPause  = time.Second
)

var errNotPending = &ui.Error{Status: http.StatusBadRequest,
	Message: "This sign-in has expired, or was not started in this browser tab. Sign in again, with cookies allowed."}

// SignOn configures single sign-on by OpenID Connect. The zero value turns it off.
type SignOn struct {
	Provider     string // the name of a stored provider
	ClientID     string // "" is the provider's only audience
	Scopes       []string
	ClientSecret func() (string, error) // returns "" for a public client
	Directory    Directory
}

// Directory is the part of iam.Authority that knows providers and roles.
type Directory interface {
	WebProvider(ctx context.Context, name string) (_ *oidc.Verifier, audiences []string, _ error)
	RolesFor(ctx context.Context, provider, idToken string) ([]iam.Role, *oidc.Token, error)
	NamedClaims(provider string) []string
}

type signOn struct {
	*console
	SignOn
	places *fair.Pool
	tokens cipher.AEAD // hides an ID token in the form that chooses a role; its key ends with the process
}

func (c *console) routeSignOn(mux *http.ServeMux) error {
	if c.cfg.SignOn.Provider == "" {
		return nil
	}
	key := make([]byte, 32)
	_, _ = rand.Read(key) // it never fails
	block, err := aes.NewCipher(key)
	if err != nil {
		return err
	}
	s := &signOn{console: c, SignOn: c.cfg.SignOn, places: fair.New(redeemPlaces)}
	mux.Handle("POST "+signOnPath+"start", s.step(s.start))
	mux.Handle("GET "+callbackPath, s.step(s.callback))
	mux.Handle("POST "+signOnPath+"role", s.step(s.chooseRole))
	s.tokens, err = cipher.NewGCMWithRandomNonce(block)
	return err
}

// step shows a failure on the sign-in page, from which the user can try again.
func (s *signOn) step(handle func(*ui.Call, pending) error) http.Handler {
	return s.public(func(call *ui.Call) error {
		p := readPending(call.R)
		if call.Problem = handle(call, p); call.Problem != nil {
			return s.renderSignIn(call, cmp.Or(call.Query("next"), p.next))
		}
		return nil
	})
}

// pending is a sign-in that has started. The browser keeps it in a cookie, so it may return to any node.
type pending struct {
	seed  string // see oidc.SignIn; "" if there is no sign-in
	next  string // the page to open afterwards
	https bool   // behind some proxies, only the first request shows this
}

func pendingCookieName(r *http.Request) string { return cookieName(r) + "-pending" }

func readPending(r *http.Request) pending {
	cookies := r.CookiesNamed(pendingCookieName(r))
	if len(cookies) != 1 { // a second one may be planted, as in authenticate
		return pending{}
	}
	fields, _ := url.ParseQuery(cookies[0].Value) // a damaged seed matches no state
	return pending{seed: fields.Get("seed"), next: fields.Get("next"), https: fields.Has("https")}
}

// setPending sets the cookie, or removes it if p has no seed. The provider is another site, so the
// browser would not return with a Strict cookie.
func setPending(call *ui.Call, p pending) {
	fields := url.Values{"seed": {p.seed}, "next": {p.next}}
	if p.https {
		fields.Set("https", "")
	}
	//nolint:gosec // Secure is off only where plain HTTP is allowed
	cookie := &http.Cookie{Name: pendingCookieName(call.R), Value: fields.Encode(), Path: signOnPath,
		MaxAge: int(pendingLifetime.Seconds()), HttpOnly: true, Secure: p.https, SameSite: http.SameSiteLaxMode}
	if p.seed == "" {
		cookie.Value, cookie.MaxAge = "", -1
	}
	http.SetCookie(call.W, cookie)
}

func (s *signOn) start(call *ui.Call, _ pending) error {
	p := pending{seed: rand.Text(), https: usesHTTPS(call.R)}
	if next := afterSignIn(call.Query("next")); len(next) <= maxNextBytes {
		p.next = next
	}
	verifier, request, err := s.prepare(call, p)
	if err != nil {
		return s.explain(call, err)
	}
	target, err := verifier.AuthURL(call.R.Context(), request, call.Query("account") == "other")
	if err != nil {
		return s.explain(call, err)
	}
	s.endSessions(call.R) // the callback comes from another site, and so without their cookie
	setPending(call, p)
	return leadTo(call, target)
}

// leadTo ends a request with a page that opens target. A redirect would not do: the content policy
// lets no form lead to the provider, and a redirect of the provider's navigation would arrive
// without the Strict session cookie.
func leadTo(call *ui.Call, target string) error {
	call.W.Header().Set("Refresh", "0; url="+target)
	return call.Render("continue.html", "Signing in", target)
}

// prepare returns the provider as it is stored now, and what to tell it about a sign-in.
func (s *signOn) prepare(call *ui.Call, p pending) (*oidc.Verifier, *oidc.SignIn, error) {
	ctx, cancel := context.WithTimeout(call.R.Context(), identifyTimeout)
	defer cancel()
	verifier, audiences, err := s.Directory.WebProvider(ctx, s.Provider)
	switch {
	case err != nil:
		return nil, nil, fmt.Errorf("OBJ_CONSOLE_OIDC_PROVIDER: %w", err)
	case s.ClientID == "" && len(audiences) != 1:
		return nil, nil, errors.New("the provider has several audiences: set OBJ_CONSOLE_OIDC_CLIENT_ID to the console's")
	case s.ClientID != "" && !slices.Contains(audiences, s.ClientID):
		return nil, nil, errors.New("OBJ_CONSOLE_OIDC_CLIENT_ID is no audience of the provider: add it with objstore admin provider put --audience")
	}
	// The provider accepts only the addresses that are registered with it, so Host needs no check here.
	back := url.URL{Scheme: "http", Host: call.R.Host, Path: callbackPath}
	if p.https {
		back.Scheme = "https"
	}
	secret, err := s.ClientSecret()
	return verifier, &oidc.SignIn{ClientID: cmp.Or(s.ClientID, audiences[0]), ClientSecret: secret,
		RedirectURL: back.String(), Scopes: s.Scopes, Seed: p.seed}, err
}

func (s *signOn) callback(call *ui.Call, p pending) error {
	// This comes first, so that a stranger's link can neither sign a user in nor put text on the page.
	state := (&oidc.SignIn{Seed: p.seed}).State()
	if p.seed == "" || subtle.ConstantTimeCompare([]byte(call.Query("state")), []byte(state)) != 1 {
		return errNotPending
	}
	if code := call.Query("error"); code != "" {
		return s.explain(call, &oidc.Refusal{Code: code, Description: call.Query("error_description")})
	}
	network, _ := peer(call.R).Prefix(min(peer(call.R).BitLen(), 64)) // an IPv6 host can choose among a whole /64
	place, ok := s.places.TryAcquire(network.String(), 1)
	if !ok {
		return &ui.Error{Status: http.StatusTooManyRequests, Message: "Too many sign-ins are in progress. Try again in a moment."}
	}
	idToken, err := s.redeem(call, p)
	if err != nil {
		time.AfterFunc(redeemPause, place.Release)
		return s.explain(call, err)
	}
	defer place.Release()
	return s.finish(call, p, idToken, "")
}

func (s *signOn) redeem(call *ui.Call, p pending) (idToken string, _ error) {
	verifier, request, err := s.prepare(call, p)
	if err != nil {
		return "", err
	}
	return verifier.Redeem(call.R.Context(), request, call.Query("code"))
}

func (s *signOn) chooseRole(call *ui.Call, p pending) error {
	if err := call.ReadForm(maxChoiceBytes); err != nil {
		return err
	}
	idToken, err := base64.RawURLEncoding.DecodeString(call.Field("token"))
	if err == nil {
		idToken, err = s.tokens.Open(nil, nil, idToken, []byte(p.seed))
	}
	if err != nil {
		return errNotPending
	}
	return s.finish(call, p, string(idToken), call.Field("role"))
}

// roleChoice is the data of role.html.
type roleChoice struct {
	Person, Token string
	Roles         []iam.Role
}

// finish starts a session of the chosen role. Without a choice, it takes the only role or asks.
func (s *signOn) finish(call *ui.Call, p pending, idToken, chosen string) error {
	ctx, cancel := context.WithTimeout(call.R.Context(), identifyTimeout)
	defer cancel()
	roles, token, err := s.Directory.RolesFor(ctx, s.Provider, idToken)
	if err != nil {
		return s.explain(call, err)
	}
	if len(roles) == 0 {
		detail := fmt.Sprintf("no role admits %q", token.Name())
		if names := s.Directory.NamedClaims(s.Provider); len(names) > 0 { // nobody else sees the token
			detail += "; in the token, " + token.Describe(names)
		}
		s.record(call.R, audit.Event{Outcome: audit.Denied, Subject: token.Subject, Detail: detail})
		return &ui.Error{Status: http.StatusForbidden, Message: fmt.Sprintf(
			"The provider knows you as %q, with the subject %q, but no role admits you. Ask an administrator for one, or use another account.",
			token.Name(), token.Subject)}
	}
	i := slices.IndexFunc(roles, func(r iam.Role) bool { return r.Name == chosen || (chosen == "" && len(roles) == 1) })
	if i < 0 {
		if chosen != "" {
			call.Problem = &ui.Error{Status: http.StatusForbidden, Message: "That role does not admit you. Choose another."}
		}
		sealed := s.tokens.Seal(nil, nil, []byte(idToken), []byte(p.seed))
		return call.Render("role.html", "Choose a role", roleChoice{token.Name(), base64.RawURLEncoding.EncodeToString(sealed), roles})
	}
	expires := s.cfg.Now().Add(time.Duration(roles[i].MaxSessionSeconds) * time.Second).Truncate(time.Second) // not after STS's
	accessKey, sessionToken, err := call.AssumeRole(roles[i].ARN, idToken, roles[i].MaxSessionSeconds)
	if err != nil {
		return err // STS has audited it
	}
	who, err := s.cfg.Identify(ctx, accessKey, sessionToken)
	if err != nil {
		return s.explain(call, err)
	}
	s.record(call.R, audit.Event{Outcome: audit.Allowed, User: who.Name, Role: who.Role, Subject: who.Subject, AccessKey: accessKey,
		Detail: fmt.Sprintf("name=%q", token.Name())})
	cookie := s.sessions.add(&session{who: who, token: sessionToken, person: token.Name(), expires: expires}, s.cfg.Now())
	setSessionCookie(call, cookie, 0, p.https)
	setPending(call, pending{https: p.https})
	return leadTo(call, afterSignIn(p.next))
}

// explain audits a failure, and returns what the user may know of it. A stranger learns what the
// provider answered, but nothing of the node's settings, files or network.
func (s *signOn) explain(call *ui.Call, err error) error {
	s.record(call.R, audit.Event{Outcome: audit.Denied, Detail: "single sign-on: " + oerr.Message(err)})
	refusal, refused := errors.AsType[*oidc.Refusal](err)
	switch {
	case refused:
		return &ui.Error{Status: http.StatusForbidden, Message: "The provider refused the sign-in: " + refusal.Error() + "."}
	case errors.Is(err, oidc.ErrExpired):
		return &ui.Error{Status: http.StatusForbidden,
			Message: "The provider's token has expired. Sign in again. If this repeats, an administrator must check the node's clock."}
	}
	return &ui.Error{Status: http.StatusServiceUnavailable,
		Message: "Single sign-on failed. Try again, or ask an administrator: the audit log of this node has the cause."}
}
