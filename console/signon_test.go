package console

import (
	"errors"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"objstore/console/internal/ui"
	"objstore/iam"
	"objstore/iam/audit"
	"objstore/iam/iamapi"
	"objstore/iam/oidc/oidctest"
)

// signOnFixture has the provider "corp", whose role "readers" admits the subjects p-*.
type signOnFixture struct {
	*fixture
	provider *oidctest.Server
	cfg      Config
}

func newSignOnFixture(t *testing.T) *signOnFixture {
	f := &signOnFixture{fixture: newFixture(t, true), provider: oidctest.Serve(t)}
	f.check(f.putProvider("console"))
	f.addRole("readers", "p-*")
	var auditing sync.Mutex
	sts := http.HandlerFunc(f.serveSTS)
	f.cfg = Config{Backend: ui.Backend{Admin: sts, S3: sts}, AllowHTTP: true, Identify: f.iam.Authority.Identify,
		Can: func(*http.Request, *iam.Identity, string, string, string) bool { return true },
		Audit: func(e audit.Event) {
			auditing.Lock()
			defer auditing.Unlock()
			f.events = append(f.events, e)
		},
		Now:    func() time.Time { return f.now },
		SignOn: SignOn{Provider: "corp", Directory: f.iam.Authority, ClientSecret: func() (string, error) { return "", nil }}}
	f.restart()
	return f
}

func (f *signOnFixture) check(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// restart replaces the console by that of a new process.
func (f *signOnFixture) restart() {
	var err error
	f.handler, err = New(f.cfg)
	f.check(err)
}

func (f *signOnFixture) putProvider(audiences ...string) error {
	_, err := f.iam.Authority.PutProvider(f.Context(), "corp", iam.ProviderRequest{Issuer: f.provider.URL, CA: f.provider.CA, Audiences: audiences})
	return err
}

func (f *signOnFixture) addRole(name, subject string) {
	f.iam.AddUser(name, iam.Change{})
	_, err := f.iam.Authority.PutRole(f.Context(), name, iam.RoleRequest{Provider: "corp", User: name, Subjects: []string{subject}, MaxSessionSeconds: 7200})
	f.check(err)
}

// serveSTS stands for the S3 handler, which e2e/console uses.
func (f *signOnFixture) serveSTS(w http.ResponseWriter, r *http.Request) {
	who, _, err := f.iam.Authority.IdentifyWeb(r.Context(), strings.TrimPrefix(r.FormValue("RoleArn"), iamapi.RoleARNPrefix), r.FormValue("WebIdentityToken"))
	seconds, _ := strconv.Atoi(r.FormValue("DurationSeconds"))
	s, sessionErr := f.iam.Authority.NewSession(r.Context(), who, &iam.SessionRequest{Duration: time.Duration(seconds) * time.Second})
	if err != nil || sessionErr != nil || f.status == http.StatusForbidden {
		http.Error(w, "<ErrorResponse><Error><Message>denied by a policy</Message></Error></ErrorResponse>", http.StatusForbidden)
		return
	}
	fmt.Fprintf(w, "<R><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>%s</AccessKeyId><SessionToken>%s</SessionToken>"+
		"</Credentials></AssumeRoleWithWebIdentityResult></R>", s.AccessKey, string(s.Token))
}

func cookieOf(w *httptest.ResponseRecorder, name string) *http.Cookie {
	for _, line := range w.Header().Values("Set-Cookie") {
		if c, err := http.ParseSetCookie(line); err == nil && c.Name == name {
			return c
		}
	}
	return nil
}

func sending(c *http.Cookie) option { return func(r *http.Request) { r.AddCookie(c) } }

func sessionOf(w *httptest.ResponseRecorder) *http.Cookie { return cookieOf(w, "objstore-console9001") }

// approve starts a sign-in, and returns the browser's cookie and the address to which it returns.
func (f *signOnFixture) approve(subject string, claims map[string]any, options ...option) (*http.Cookie, *url.URL) {
	f.Helper()
	w := f.send(http.MethodPost, ui.URL("sign-in/start", "next", "/console/buckets?filter=a"), nil, options...)
	target, ok := strings.CutPrefix(w.Header().Get("Refresh"), "0; url=")
	if !ok {
		f.Fatalf("the start has status %d: %s; audited: %v", w.Code, w.Body, f.events)
	}
	return cookieOf(w, "objstore-console9001-pending"), f.provider.Approve(target, subject, claims)
}

func (f *signOnFixture) signOn(subject string) (*http.Cookie, *httptest.ResponseRecorder) {
	f.Helper()
	pending, back := f.approve(subject, map[string]any{"email": "<b>@example.net"})
	return pending, f.send(http.MethodGet, back.RequestURI(), nil, sending(pending))
}

func (f *signOnFixture) wantRefusal(w *httptest.ResponseRecorder, text string) {
	f.Helper()
	if body := w.Body.String(); w.Code < http.StatusBadRequest || sessionOf(w) != nil || !strings.Contains(html.UnescapeString(body), text) ||
		!strings.Contains(body, "<button") || strings.Contains(body, "<b>") {
		f.Errorf("want a refusal with %q, got status %d: %s", text, w.Code, body)
	}
}

func TestSignOnMayReturnToAnotherNode(t *testing.T) {
	f := newSignOnFixture(t)
	if page := f.send(http.MethodGet, "/console/sign-in", nil).Body.String(); !strings.Contains(page, "sign-in/start") ||
		regexp.MustCompile(`corp|readers|127\.0`).MatchString(page) {
		t.Errorf("a stranger sees: %s", page)
	}
	earlier, _ := f.signIn(f.iam.Root())
	pending, back := f.approve("p-1", map[string]any{"email": "a@example.net"}, earlier, header("Origin", "https://localhost:9001"))
	if f.signedIn(earlier) || !pending.Secure || !pending.HttpOnly || pending.SameSite != http.SameSiteLaxMode || back.Scheme != "https" {
		t.Errorf("the cookie is %v, and the address %s", pending, back)
	}
	f.restart()
	w := f.send(http.MethodGet, back.RequestURI(), nil, sending(pending), header("Sec-Fetch-Site", "cross-site"))
	if c := sessionOf(w); c == nil || !c.Secure || c.SameSite != http.SameSiteStrictMode || !f.signedIn(sending(c)) ||
		cookieOf(w, pending.Name).MaxAge >= 0 || w.Header().Get("Refresh") != "0; url=/console/buckets?filter=a" {
		t.Fatalf("status %d, %v: %s", w.Code, w.Header(), w.Body)
	}
	if e := f.events[len(f.events)-1]; e.Outcome != audit.Allowed || e.Role != "readers" || e.Subject != "p-1" || !strings.Contains(e.Detail, "a@example.net") {
		t.Errorf("audited: %+v", e)
	}
	f.wantRefusal(f.send(http.MethodGet, back.RequestURI(), nil, sending(pending)), "invalid_grant")
}

func TestOnlyTheBrowserThatStartedCompletesASignOn(t *testing.T) {
	f := newSignOnFixture(t)
	own, back := f.approve("p-1", nil)
	other, _ := f.approve("p-2", nil)
	for _, cookies := range [][]option{nil, {sending(other)}, {sending(own), sending(other)}} {
		for _, query := range []string{"", "&error=x&error_description=call+this+number"} {
			w := f.send(http.MethodGet, back.RequestURI()+query, nil, cookies...)
			f.wantRefusal(w, errNotPending.Message)
			if w.Header().Get("Set-Cookie") != "" {
				t.Errorf("a stranger's link changed a cookie: %v", w.Header())
			}
		}
	}
	if w := f.send(http.MethodPost, "/console/sign-in/start", nil, header("Sec-Fetch-Site", "cross-site")); w.Code != http.StatusForbidden {
		t.Errorf("another site's start has status %d", w.Code)
	}
	f.wantRefusal(f.send(http.MethodGet, back.RequestURI()+"&error=access_denied&error_description=<b>no", nil, sending(own)), `"<b>no" ("access_denied")`)
	if w := f.send(http.MethodGet, back.RequestURI(), nil, sending(own)); sessionOf(w) == nil {
		t.Errorf("its own browser: %s", w.Body)
	}
}

func TestARefusedPersonsClaimsAreAuditedButNotShown(t *testing.T) {
	f := newSignOnFixture(t)
	f.iam.AddRole("elsewhere", oidctest.New(t), iam.Change{})
	for name, role := range map[string]iam.RoleRequest{
		"storage": {Provider: "corp", Claims: []iamapi.Claim{{Name: "groups", Value: "storage"}}},
		"staff":   {Provider: "corp", Claims: []iamapi.Claim{{Name: "email", Value: "*@example.net", Pattern: true}}},
		"foreign": {Provider: "elsewhere", Claims: []iamapi.Claim{{Name: "address", Value: "x"}}},
	} {
		role.User = "readers"
		_, err := f.iam.Authority.PutRole(f.Context(), name, role)
		f.check(err)
	}
	pending, back := f.approve("visitor", map[string]any{"groups": []string{"/storage"}, "address": "private",
		"email": "boss@example.net", "email_verified": false})
	w := f.send(http.MethodGet, back.RequestURI(), nil, sending(pending))
	f.wantRefusal(w, "no role admits you")
	const want = `no role admits "visitor"; in the token, "email" is unverified; "groups" has "/storage"`
	if got := f.events[len(f.events)-1].Detail; got != want || strings.Contains(w.Body.String(), "/storage") {
		t.Errorf("audited %s, and showed: %s", got, w.Body)
	}
}

func TestAPersonChoosesAmongTheRolesThatAdmit(t *testing.T) {
	f := newSignOnFixture(t)
	f.addRole("writers", "p-2")
	f.addRole("admins", "boss")
	_, w := f.signOn("visitor")
	f.wantRefusal(w, `the subject "visitor", but no role`)

	own, w := f.signOn("p-2")
	page := w.Body.String()
	if sessionOf(w) != nil || !strings.Contains(page, "readers") || strings.Contains(page, "admins") ||
		regexp.MustCompile(`eyJhbGci|ZXlKaGJH`).MatchString(page) { // the start of a JWT, and the same in base64
		t.Fatalf("the choice is: %s", page)
	}
	choose := func(role string, pending *http.Cookie) *httptest.ResponseRecorder {
		token := regexp.MustCompile(`name="token" value="(.*)"`).FindStringSubmatch(page)[1]
		return f.send(http.MethodPost, "/console/sign-in/role", url.Values{"token": {token}, "role": {role}}, sending(pending))
	}
	other, _ := f.approve("p-2", nil)
	f.wantRefusal(choose("writers", other), errNotPending.Message)
	f.wantRefusal(choose("admins", own), "does not admit you")
	f.status = http.StatusForbidden
	f.wantRefusal(choose("writers", own), "denied by a policy")
	f.status = http.StatusOK
	if page := f.send(http.MethodGet, "/console/absent", nil, sending(sessionOf(choose("writers", own)))).Body.String(); !strings.Contains(page, `id="role">writers<`) ||
		!strings.Contains(page, "&lt;b&gt;@example.net") {
		t.Errorf("the page is: %s", page)
	}
}

func TestARoleSessionEnds(t *testing.T) {
	for name, end := range map[string]func(*signOnFixture) error{
		"with its role's longest session": func(f *signOnFixture) error {
			f.now = f.now.Add(time.Hour)
			return nil
		},
		"with its role":             func(f *signOnFixture) error { return f.iam.Authority.DeleteRole(f.Context(), "readers") },
		"with its provider":         func(f *signOnFixture) error { return f.iam.Authority.DeleteProvider(f.Context(), "corp", true) },
		"when its provider changes": func(f *signOnFixture) error { return errors.Join(f.putProvider("other"), f.putProvider("console")) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newSignOnFixture(t)
			_, w := f.signOn("p-1")
			f.now = f.now.Add(time.Hour)
			if !f.signedIn(sending(sessionOf(w))) {
				t.Fatal("it ended too soon")
			}
			f.check(end(f))
			if f.signedIn(sending(sessionOf(w))) {
				t.Error("it still works")
			}
		})
	}
}

func TestPeopleWhoShareARoleDoNotEndEachOthersSessions(t *testing.T) {
	table, now := newSessionTable(), time.Now()
	start := func(subject string) string { return table.start(&iam.Identity{Role: "readers", Subject: subject}, now) }
	neighbor, first := start("neighbor"), start("busy")
	for range maxUserSessions {
		start("busy")
	}
	if table.find(neighbor, now) == nil || table.find(first, now) != nil {
		t.Error("the limit is not for each person")
	}
}

func TestAMistakeInTheSetupShowsOnlyInTheAuditLog(t *testing.T) {
	for want, spoil := range map[string]func(*signOnFixture){
		`no provider "typo"`: func(f *signOnFixture) { f.cfg.SignOn.Provider = "typo" },
		"is no audience":     func(f *signOnFixture) { f.cfg.SignOn.ClientID = "typo" },
		"several audiences":  func(f *signOnFixture) { f.check(f.putProvider("console", "jobs")) },
		"/etc/secret": func(f *signOnFixture) {
			f.cfg.SignOn.ClientSecret = func() (string, error) { return "", errors.New("/etc/secret is empty") }
		},
		"answered 502": func(f *signOnFixture) {
			f.provider.Intercept.Store(new(func(w http.ResponseWriter, _ *http.Request) bool {
				w.WriteHeader(http.StatusBadGateway)
				return true
			}))
		},
	} {
		f := newSignOnFixture(t)
		spoil(f)
		f.restart()
		w := f.send(http.MethodPost, "/console/sign-in/start", nil)
		f.wantRefusal(w, "audit log")
		if strings.Contains(html.UnescapeString(w.Body.String()), want) || !strings.Contains(fmt.Sprint(f.events), want) {
			t.Errorf("want %q only in %v", want, f.events)
		}
		f.signIn(f.iam.Root())
	}
}

func TestOneAddressCannotTakeEveryPlaceAtTheProvider(t *testing.T) {
	f := newSignOnFixture(t)
	pending, back := f.approve("p-1", nil)
	arrived, release := make(chan bool, 2*redeemPlaces), make(chan struct{})
	f.provider.Intercept.Store(new(func(_ http.ResponseWriter, r *http.Request) bool {
		if r.PostFormValue("code") == "slow" {
			arrived <- true
			<-release
		}
		return false
	}))
	var senders sync.WaitGroup
	defer senders.Wait()
	defer close(release)
	slow := ui.URL("sign-in/callback", "code", "slow", "state", back.Query().Get("state"))
	for i := 0; ; i++ {
		senders.Go(func() {
			arrived <- f.send(http.MethodGet, slow, nil, sending(pending), from(fmt.Sprintf("[2001:db8::%d]:1", i))).Code != http.StatusTooManyRequests
		})
		if !<-arrived {
			break
		} else if i == redeemPlaces-1 {
			t.Fatal("one network has every place")
		}
	}
	if w := f.send(http.MethodGet, back.RequestURI(), nil, sending(pending)); sessionOf(w) == nil {
		t.Errorf("another address: %s", w.Body)
	}
}

func TestSignOnIsOffByDefault(t *testing.T) {
	f := newFixture(t, false)
	if page := f.send(http.MethodGet, "/console/sign-in", nil).Body.String(); strings.Contains(page, "sign-on") ||
		f.send(http.MethodPost, "/console/sign-in/start", nil).Code != http.StatusSeeOther {
		t.Errorf("the page is: %s", page)
	}
}
