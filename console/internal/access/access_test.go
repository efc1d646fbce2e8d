package access

import (
	"context"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/admin/server"
	"objstore/admin/server/servertest"
	"objstore/console/internal/ui"
	"objstore/iam"
	"objstore/iam/audit"
	"objstore/iam/iamtest"
	"objstore/iam/oidc/oidctest"
	"objstore/internal/oerr"
)

const allowRead = `{"Statement": {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}}`

// fixture is root's view of the section, over the real admin API and Authority.
type fixture struct {
	*testing.T
	*iamtest.Cluster
	mux    *http.ServeMux
	node   ruleNode
	notice string
	events []audit.Event
}

func newFixture(t *testing.T, options iamtest.Options) *fixture {
	f := &fixture{T: t, Cluster: iamtest.New(t, options), mux: http.NewServeMux()}
	api := servertest.Handler(t, server.Config{Audit: func(e audit.Event) { f.events = append(f.events, e) }}, f.Authority, &f.node)
	site, err := ui.NewSite(Section())
	f.must(err)
	backend := &ui.Backend{Admin: api, Region: "us-east-1", S3URL: func(*http.Request) string { return "http://[::1]:9000" }}
	viewer := &ui.Viewer{User: iam.RootName, AccessKey: iamtest.RootAccessKey, Secret: iamtest.RootSecret,
		Can: func(string, string, string) bool { return true },
		SwapNotice: func(notice string) (old string) {
			old, f.notice = f.notice, notice
			return old
		}}
	for _, route := range Section().Routes {
		f.mux.HandleFunc(route.Pattern, func(w http.ResponseWriter, r *http.Request) {
			f.must(r.ParseForm())
			c := &ui.Call{Memory: ui.NewBudget(48<<20).Reserve(context.Background(), ""),
				W: w, R: r, Site: site, Backend: backend, Viewer: viewer}
			if err := route.Handle(c); err != nil {
				c.Fail(err)
			}
		})
	}
	return f
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// send posts a form, or gets the page if form is nil. It checks the status, and that the page has each of texts.
func (f *fixture) send(page string, form url.Values, status int, texts ...string) string {
	f.Helper()
	r := httptest.NewRequestWithContext(f.Context(), http.MethodPost, ui.Root+page, strings.NewReader(form.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if form == nil {
		r.Method = http.MethodGet
	}
	w := httptest.NewRecorder()
	f.mux.ServeHTTP(w, r)
	body := html.UnescapeString(w.Body.String())
	if w.Code != status || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(body, text) }) {
		f.Fatalf("%s: want status %d and %q, got %d:\n%s", page, status, texts, w.Code, body)
	}
	return body
}

func (f *fixture) directory() admin.Identities {
	all, err := f.Authority.Directory(f.Context())
	f.must(err)
	return all
}

func (f *fixture) document(name string) string {
	p, _ := findPolicy(f.directory(), name)
	return p.Document
}

func (f *fixture) match(pattern, page string) string {
	f.Helper()
	m := regexp.MustCompile(pattern).FindStringSubmatch(page)
	if m == nil {
		f.Fatalf("no %s in:\n%s", pattern, page)
	}
	return m[1]
}

func (f *fixture) hidden(name, page string) string {
	f.Helper()
	return f.match(`type="hidden" name="`+name+`" value="([^"]*)"`, page)
}

func TestCreatingNeverReplacesAPolicy(t *testing.T) {
	f := newFixture(t, iamtest.Options{})
	f.must(f.Authority.PutPolicy(f.Context(), "Mine", allowRead))
	for _, name := range []string{"Mine", " mine ", "admin"} {
		f.send("new-policy", url.Values{"name": {name}, "document": {examplePolicy}}, http.StatusConflict, "already exists", examplePolicy)
	}
	f.Source.Fail(oerr.Errorf("test", oerr.Unavailable, "no quorum"))
	f.send("new-policy", url.Values{"name": {"Mine"}, "document": {examplePolicy}}, http.StatusServiceUnavailable, examplePolicy)
	if got := f.Source.View().Policies["mine"].Document; got != allowRead {
		t.Errorf("the policy became %s", got)
	}
}

func TestEditingReportsAnotherChangeBeforeReplacingIt(t *testing.T) {
	f := newFixture(t, iamtest.Options{})
	f.must(f.Authority.PutPolicy(f.Context(), "p", allowRead))
	theirs := strings.Replace(allowRead, "Allow", "Deny", 1)
	const editor = "edit-policy?name=p"
	mine := func(page string) url.Values {
		return url.Values{"version": {f.hidden("version", page)}, "document": {strings.ReplaceAll(examplePolicy, "\n", "\r\n")}}
	}
	for reason, meanwhile := range map[string]func() error{
		"has changed": func() error { return f.Authority.PutPolicy(f.Context(), "p", theirs) },
		"has deleted": func() error { return f.Authority.DeletePolicy(f.Context(), "p") },
	} {
		page := f.send(editor, nil, http.StatusOK)
		f.must(meanwhile())
		before := f.document("p")
		page = f.send(editor, mine(page), http.StatusConflict, reason, examplePolicy, before)
		if got := f.document("p"); got != before {
			t.Errorf("%s: the policy became %s", reason, got)
		}
		f.send(editor, mine(page), http.StatusSeeOther)
		if f.document("p") != examplePolicy {
			t.Errorf("%s: saving again stored %q", reason, f.document("p"))
		}
	}
}

func TestAnOldUserPageUndoesNothing(t *testing.T) {
	f := newFixture(t, iamtest.Options{})
	f.AddUser("alice", iam.Change{Attach: []string{"admin"}})
	const user = "user?name=alice"
	shown := f.hidden("shown-networks", f.send(user, nil, http.StatusOK))
	_, err := f.Authority.UpdateUser(f.Context(), "alice", iam.Change{Detach: []string{"admin"}, Disabled: new(true),
		RDMANetworks: &[]netip.Prefix{netip.MustParsePrefix("10.9.0.0/16")}})
	f.must(err)

	f.send(user, url.Values{"attach": {"monitor"}}, http.StatusSeeOther)
	f.send(user, url.Values{"shown-networks": {shown}, "networks": {shown}}, http.StatusSeeOther)
	page := f.send(user, url.Values{"shown-networks": {shown}, "networks": {"10.1.0.0/16"}}, http.StatusConflict, `value="10.1.0.0/16"`)
	if u := f.directory().Users[0]; fmt.Sprint(u.Policies, u.Disabled, u.RDMANetworks) != "[monitor] true [10.9.0.0/16]" {
		t.Errorf("the user is %+v", u)
	}
	f.send(user, url.Values{"shown-networks": {f.hidden("shown-networks", page)}, "networks": {" "}}, http.StatusSeeOther)
	if u := f.directory().Users[0]; len(u.RDMANetworks) > 0 {
		t.Errorf("an empty field left the networks %v", u.RDMANetworks)
	}
}

func TestASecretIsShownOnceAndAReloadCreatesNoSecondKey(t *testing.T) {
	f := newFixture(t, iamtest.Options{})
	form := url.Values{"user": {"root"}, "key": {f.hidden("key", f.send("new-key", nil, http.StatusOK))}}
	secret := f.match(`id="secret-key">(\w+)<`, f.send("new-key", form, http.StatusOK, "AWS_ENDPOINT_URL='http://[::1]:9000'\n"))
	if who := f.Identify(form.Get("key"), ""); string(who.Secret) != secret {
		t.Errorf("the page shows the secret %s", secret)
	}
	later := fmt.Sprint(f.notice, f.send("new-key", form, http.StatusConflict, "already created"), f.send("keys", nil, http.StatusOK), f.events)
	if keys := f.directory().Keys; len(keys) != 2 || strings.Contains(later, secret) {
		t.Errorf("the keys are %v, and later pages and events have: %s", keys, later)
	}
}

func TestAUserWithoutRightsIsPointedOutAndAuditedWithItsKeyOnly(t *testing.T) {
	f := newFixture(t, iamtest.Options{})
	key := f.match(`id="access-key">(\w+)<`, f.send("new-user", url.Values{"name": {"bob"}}, http.StatusOK, "bob has no rights yet"))
	if len(f.events) != 1 || f.events[0].Detail != "key="+key {
		t.Errorf("the audit log has %+v", f.events)
	}
}

func TestRefusalsReturnToThePageWithTheReason(t *testing.T) {
	f := newFixture(t, iamtest.Options{})
	_, err := f.Authority.CreateGroup(f.Context(), "team", iam.Change{})
	f.must(err)
	f.AddUser("alice", iam.Change{Join: []string{"team"}})
	f.send("new-user", url.Values{"name": {"ALICE"}, "join": {"team"}}, http.StatusConflict, "refused: user alice already exists.", `value="team" checked`)
	f.send("new-key", url.Values{"user": {"alice"}, "expires": {"2001-01-01"}}, http.StatusBadRequest, "must be in the future", `value="2001-01-01"`)
	f.send("user?name=alice", url.Values{"networks": {"10.0.0/8"}}, http.StatusBadRequest, "invalid network", `value="10.0.0/8"`)
	f.send("group-members?name=team", url.Values{"add": {"alcie"}}, http.StatusNotFound, "there is no user", `value="alcie"`)
	f.send("delete-group?name=team", url.Values{}, http.StatusConflict, "still has members", `id="members"`)
	f.send("delete-key?name=alice", url.Values{"key": {"GONE"}}, http.StatusNotFound, "no such access key", `id="rights"`)
	f.send("switch-key", url.Values{"key": {iamtest.RootAccessKey}}, http.StatusConflict, "create another first", `id="keys"`)
	f.send("user?name=gone", url.Values{"attach": {"admin"}}, http.StatusNotFound, "there is no user")
}

func TestAMembershipCanBeEndedFromEitherPage(t *testing.T) {
	f := newFixture(t, iamtest.Options{})
	_, err := f.Authority.CreateGroup(f.Context(), "team", iam.Change{})
	f.must(err)
	f.AddUser("alice", iam.Change{})
	for _, name := range []string{"user?name=alice", "group?name=team"} {
		f.send("user?name=alice", url.Values{"join": {"team"}}, http.StatusSeeOther)
		form := f.match(`(?s)(action="[^"]*" data-confirm="Remove alice from group team\?".*?</form>)`, f.send(name, nil, http.StatusOK))
		button := url.Values{f.match(`<button [^>]*name="(\w+)"`, form): {f.match(`<button [^>]*value="(\w+)"`, form)}}
		f.send(f.match(`action="/console/([^"]*)"`, form), button, http.StatusSeeOther)
		if len(f.directory().Users[0].Groups) > 0 {
			t.Errorf("the form of %s left the user in the group: %s", name, form)
		}
	}
}

func TestLongListsArePaged(t *testing.T) {
	f := newFixture(t, iamtest.Options{})
	_, err := f.Authority.CreateGroup(f.Context(), "all", iam.Change{})
	f.must(err)
	for i := range pageSize + 1 {
		f.AddUser(fmt.Sprintf("user-%03d", i), iam.Change{Join: []string{"all"}, Attach: []string{"monitor"}})
	}
	for _, name := range []string{"users?filter=USER+monitor", "keys?filter=user-", "group?name=all", "policy?name=monitor"} {
		first := f.send(name, nil, http.StatusOK, "1–50 of 51", ">user-049<")
		second := f.send(f.match(`rel="next" href="/console/([^"]+)"`, first), nil, http.StatusOK, "51–51 of 51", ">user-050<", `rel="prev"`)
		if strings.Contains(first, ">user-050<") || strings.Contains(second, ">user-049<") || strings.Contains(second, `rel="next"`) {
			t.Errorf("the pages of %s overlap", name)
		}
	}
	f.send("groups", nil, http.StatusOK, "and 48 more")
	f.send("users?filter=nobody&page=9", nil, http.StatusOK, "Nothing matches")
}

func TestAUsersPageNamesItsRoles(t *testing.T) {
	f := newFixture(t, iamtest.Options{})
	f.AddRole("Job", oidctest.New(t), iam.Change{})
	f.AddRole("other", oidctest.New(t), iam.Change{})
	f.send("user?name=job", nil, http.StatusOK, `Roles that act as this user: <span class="name">Job</span></p>`,
		"its access keys and its roles permanently", "Its keys and roles stop working", "Its roles work without one")
	f.send("delete-user?name=Job", url.Values{}, http.StatusSeeOther)
	if roles := f.directory().Roles; len(roles) != 1 || !strings.Contains(f.notice, "its roles") {
		t.Errorf("%q left %v", f.notice, roles)
	}
}
