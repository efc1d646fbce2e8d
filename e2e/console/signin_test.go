package console

import (
	"net/http"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/e2e/internal/browser"
	"objstore/internal/test/must"
)

func TestSignInAndOut(t *testing.T) {
	c := sharedCluster(t)
	b := browser.Start(t)
	b.Open(c.Nodes[0].Admin)
	b.Screenshot("sign-in")

	b.Open(c.page("buckets"))
	b.Fill("[name=access-key]", c.AccessKey)
	b.Fill("[name=secret-key]", "wrong")
	if status := b.Follow(".sign-in button"); status != http.StatusForbidden || !strings.Contains(b.Text("#problem"), "is wrong") {
		t.Fatalf("a wrong secret got status %d: %s", status, b.Text("main"))
	}
	b.Screenshot("sign-in-refused")

	b.Fill("[name=secret-key]", " "+c.SecretKey+" ") // the form kept the access key
	b.Follow(".sign-in button")
	if user, section := b.Text("#user"), b.Text(".masthead [aria-current]"); user != "root" || section != "Buckets" {
		t.Fatalf("signed in as %q to %q, want root and the page that was asked for", user, section)
	}
	if cookies := browser.Eval[string](b, `() => document.cookie`); cookies != "" {
		t.Errorf("a script can read the cookies %q", cookies)
	}

	b.SignIn(c.Nodes[1].Admin, c.AccessKey, c.SecretKey)
	b.Open(c.page("buckets"))
	if b.Text("#user") != "root" {
		t.Error("signing in to another port of the host ended the first session")
	}

	b.Follow("#sign-out")
	b.Open(c.page("buckets"))
	if b.Count(".sign-in") != 1 {
		t.Errorf("after signing out, the page shows: %s", b.Text("main"))
	}
}

func TestDisablingAUserEndsItsSessionForGood(t *testing.T) {
	c := sharedCluster(t)
	key := c.addUser(t, "on-leave", "monitor")
	b := c.signIn(t, key)
	page := c.page("user?name=on-leave") // it does not poll, so the session is idle while disabled
	b.Open(page)
	for _, disabled := range []bool{true, false} {
		_, err := c.admin(t).UpdateUser(t.Context(), "on-leave", admin.AccessChange{Disabled: &disabled})
		must.Succeed(t, err)
	}
	b.Open(page)
	if b.Count(".sign-in") != 1 {
		t.Errorf("the old session shows: %s", b.Text("main"))
	}
	b.SignIn(c.Nodes[0].Admin, key.AccessKey, key.Secret)
	b.Open(page)
	requireShown(t, b, "#owns", "Owns 0 of at most")
}
