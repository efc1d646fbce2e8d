package console

import (
	"net/http"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/e2e/internal/browser"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

func TestSignInAndOut(t *testing.T) {
	c := sharedCluster(t)
	b := browser.Start(t)
	b.Open(c.Nodes[0].Admin)
	b.Screenshot("sign-in")

	b.Open(c.page("buckets"))
	if b.Count("#problem") != 0 {
		t.Errorf("a first visit shows: %s", b.Text("main"))
	}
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
	if b.Count(".sign-in") != 1 || b.Count("#problem") != 0 {
		t.Errorf("after signing out, the page shows: %s", b.Text("main"))
	}
}

func TestDisablingAUserEndsItsSessionForGood(t *testing.T) {
	c := sharedCluster(t)
	key := c.addUser(t, "on-leave", "monitor")
	b := c.signIn(t, key)
	page := c.page("user?name=on-leave") // it does not poll, so the session is idle while disabled
	b.Open(page)
	c.endSessions(t, "on-leave")
	b.Open(page)
	if b.Count(".sign-in") != 1 {
		t.Errorf("the old session shows: %s", b.Text("main"))
	}
	b.SignIn(c.Nodes[0].Admin, key.AccessKey, key.Secret)
	b.Open(page)
	requireShown(t, b, "#owns", "Owns 0 of at most")
}

// endSessions disables a user, and enables it again.
func (c *cluster) endSessions(t *testing.T, user string) {
	t.Helper()
	for _, disabled := range []bool{true, false} {
		_, err := c.admin(t).UpdateUser(t.Context(), user, admin.AccessChange{Disabled: &disabled})
		must.Succeed(t, err)
	}
}

func TestADownloadAfterTheSessionsEndLeadsToAPageAndTheFile(t *testing.T) {
	testcluster.Soak(t)
	c := sharedCluster(t)
	const file = "a; <b>&page=1 'é'.txt"
	c.addBucket(t, "late-download")
	c.put(t, "late-download", "notes/"+file, []byte("contents"))
	key := c.addUser(t, "late-reader", "read-only")
	b := c.signIn(t, key)
	b.Open(c.page("objects?bucket=late-download&prefix=notes/"))
	if b.Count("#peers a") != 0 {
		t.Error("a user who may not list the nodes gets their addresses")
	}
	c.endSessions(t, "late-reader")

	b.Follow(".download")
	b.Fill("[name=access-key]", key.AccessKey)
	b.Fill("[name=secret-key]", key.Secret)
	if name, content := b.Download(".sign-in button"); name != strings.NewReplacer("<", "_", ">", "_").Replace(file) || string(content) != "contents" {
		t.Errorf("the browser saved %q as %q", content, name)
	}
	if b.Count(".sign-in") != 0 || b.Text("h1") != "Downloading notes/"+file {
		t.Fatalf("after the download, the page shows: %s", b.Text("main"))
	}
	b.Screenshot("download-after-sign-in")
	b.Follow("#folder")
	requireShown(t, b, ".object", file)
}

func TestBackToTheAnswerOfAFormShowsTheForm(t *testing.T) {
	testcluster.Soak(t)
	c := sharedCluster(t)
	b := c.signIn(t, c.root())
	for _, name := range []string{"not a name", "goes-back"} { // The answers are a refusal and a secret key.
		b.Open(c.page("new-user"))
		b.Fill("[name=name]", name)
		b.Follow("#new button")
		if b.Count("#problem, #secret-key") != 1 {
			t.Fatalf("the answer for %q is: %s", name, b.Text("main"))
		}
		b.Follow("nav a[href='/console/buckets']")
		b.Back()
		if b.Count("#new") != 1 || b.Count("#problem, #secret-key") != 0 {
			t.Errorf("after going back from %q, the page shows: %s", name, b.Text("body"))
		}
	}
}
