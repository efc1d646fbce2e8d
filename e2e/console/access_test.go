package console

import (
	"io"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/admin"
	"objstore/e2e/internal/browser"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

// accessTab is a browser in the Access section.
type accessTab struct {
	*browser.Browser
	t *testing.T
	c *cluster
}

func openAccess(t *testing.T, page string) accessTab {
	t.Helper()
	c := sharedCluster(t)
	b := accessTab{c.signIn(t, c.root()), t, c}
	b.Open(c.page(page))
	return b
}

// expect checks that the text of the matching elements contains each of texts.
func (b accessTab) expect(selector string, texts ...string) {
	b.t.Helper()
	requireShown(b.t, b.Browser, selector, texts...)
}

// submit clicks a button, and checks the notice on the next page.
func (b accessTab) submit(selector, notice string) {
	b.t.Helper()
	b.Follow(selector)
	b.expect("#notice", notice)
}

func (b accessTab) shownKey() admin.Key {
	b.t.Helper()
	return admin.Key{AccessKey: b.Text("#access-key"), Secret: b.Text("#secret-key")}
}

// awaitS3 waits until another node allows or refuses a key's GET or PUT of the object "file". code is "" for success.
func (b accessTab) awaitS3(key admin.Key, method, bucket, code string) {
	b.t.Helper()
	var err error
	answered := func() bool {
		if method == http.MethodPut {
			_, err = b.c.s3(key).PutObject(b.t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: new("file"), Body: strings.NewReader("text")})
		} else {
			var out *s3.GetObjectOutput
			if out, err = b.c.s3(key).GetObject(b.t.Context(), &s3.GetObjectInput{Bucket: &bucket, Key: new("file")}); err == nil {
				_, err = io.Copy(io.Discard, out.Body)
				out.Body.Close()
			}
		}
		return (err == nil) == (code == "") && (err == nil || strings.Contains(err.Error(), code))
	}
	if !testwait.Poll(b.t.Context(), patience.Limit, testwait.Slow, answered) {
		b.t.Fatalf("%s in %s: got %v, want %q", method, bucket, err, code)
	}
}

func (b accessTab) addBuckets(names ...string) {
	b.t.Helper()
	for _, name := range names {
		b.c.addBucket(b.t, name)
		b.c.put(b.t, name, "file", []byte("text"))
	}
}

func TestAccessUserFromCreationToDeletion(t *testing.T) {
	b := openAccess(t, "users")
	b.addBuckets("access-photos", "access-payroll")
	b.Screenshot("users-first")
	b.Follow("#create")
	b.Fill("[name=name]", " Ada@example.com ")
	b.Fill("[name=bucket]", "s3://access-photos/")
	b.Click("[name=attach][value=own-buckets]")
	b.Fill("[name=expires]", "soon")
	if status := b.Follow("#new button"); status != http.StatusBadRequest {
		t.Fatalf("a bad expiry got status %d", status)
	}
	b.Screenshot("user-new-refused")
	b.Fill("[name=expires]", "90 days") // the form kept the rest
	b.Follow("#new button")
	b.Screenshot("user-secret")
	key := b.shownKey()
	out, err := exec.CommandContext(t.Context(), "sh", "-c", b.Text("#shell")+"\necho $AWS_ACCESS_KEY_ID $AWS_SECRET_ACCESS_KEY $AWS_ENDPOINT_URL $AWS_REGION").Output()
	if want := []string{key.AccessKey, key.Secret, b.c.Nodes[0].S3, b.c.Region}; err != nil || !slices.Equal(strings.Fields(string(out)), want) {
		t.Errorf("the shell lines set %s, want %v: %v", out, want, err)
	}
	b.awaitS3(key, http.MethodGet, "access-photos", "")
	b.awaitS3(key, http.MethodPut, "access-photos", "AccessDenied")
	b.awaitS3(key, http.MethodGet, "access-payroll", "AccessDenied")

	b.Follow("#done")
	b.expect("#rights", "own-buckets", "access-photos")
	if page := browser.Eval[string](b.Browser, `() => location.href + document.documentElement.outerHTML`); strings.Contains(page, key.Secret) {
		t.Error("the next page has the secret too")
	}
	b.Fill("#grant [name=bucket]", "access-photos")
	b.Fill("#grant [name=access]", "read-write")
	b.submit("#grant button", "Granted read-write access to bucket access-photos")
	b.awaitS3(key, http.MethodPut, "access-photos", "")
	b.Fill("[name=networks]", "10.1.2.3/16, 10.2.0.7")
	b.submit("#networks button", "Saved")
	b.expect("#networks p", "10.1.0.0/16, 10.2.0.7/32")
	b.submit("[name=detach]", "Detached policy own-buckets")

	// Each port has its own session, so the user signs in to another node.
	other := b.c.Nodes[1].Admin
	b.SignIn(other, key.AccessKey, key.Secret)
	b.expect("#user", "Ada@example.com")
	b.Open(b.c.page("user?name=ada@example.com"))
	b.submit("#disable button", "Disabled user")
	b.Screenshot("user-disabled")
	b.awaitS3(key, http.MethodGet, "access-photos", "StatusCode: 403")
	for deadline := time.Now().Add(patience.Limit); b.Count(".sign-in") == 0; b.Open(other + "/console/buckets") {
		if time.Now().After(deadline) {
			t.Fatal("the disabled user's session did not end")
		}
	}

	b.Open(b.c.page("user?name=ada@example.com"))
	b.submit("#enable button", "Enabled user")
	b.awaitS3(key, http.MethodGet, "access-photos", "")
	b.submit("#delete button", "Deleted user")
	b.awaitS3(key, http.MethodGet, "access-photos", "InvalidAccessKeyId")
}

func TestAccessKeys(t *testing.T) {
	b := openAccess(t, "keys")
	b.addBuckets("access-keys")
	first := b.c.addUser(t, "access-operator", "admin")
	b.Follow("#create")
	const doubleClick = `() => [1, 2].map(() => document.getElementById("new").dispatchEvent(new Event("submit", {cancelable: true})))`
	if sent := browser.Eval[[]bool](b.Browser, doubleClick); !slices.Equal(sent, []bool{true, false}) {
		t.Errorf("the two clicks of a double click send the form: %v", sent)
	}
	b.Open(b.c.page("new-key"))
	b.Fill("[name=user]", "access-operator")
	b.Fill("[name=expires]", "2999-01-31")
	b.Screenshot("key-new")
	b.Follow("#new button")
	b.expect("#expires", "2999-01-31 00:00:00 UTC")
	second := b.shownKey()
	b.awaitS3(second, http.MethodGet, "access-keys", "")

	b.SignIn(b.c.Nodes[0].Admin, first.AccessKey, first.Secret)
	b.Open(b.c.page("keys"))
	b.Screenshot("keys")
	row := func(key admin.Key) string { return `[data-key="` + key.AccessKey + `"] ` }
	b.expect(row(b.c.root())+".actions", "Only root can change it")
	b.Fill("[name=filter]", "access-operator")
	b.Follow(".filter button")
	b.submit(row(second)+".disable button", "Disabled access key")
	if filter := fieldValue(b.Browser, "[name=filter]"); filter != "access-operator" || b.Count("#keys tbody tr") != 2 {
		t.Errorf("after a change, the filter %q shows:\n%s", filter, b.Text("#keys"))
	}
	b.awaitS3(second, http.MethodGet, "access-keys", "StatusCode: 403")
	b.submit(row(second)+".enable button", "Enabled access key")
	b.awaitS3(second, http.MethodGet, "access-keys", "")

	warned := browser.Eval[[]string](b.Browser, `() => [...document.querySelectorAll("[data-confirm*='You are signed in'] [name=key]")].map((e) => e.value)`)
	if !slices.Equal(warned, []string{first.AccessKey, first.AccessKey}) {
		t.Errorf("the forms that warn are those of %v, want the two of the session's key", warned)
	}
	b.DismissNextDialog()
	b.Click(row(first) + ".delete button")
	b.submit(row(second)+".delete button", "Deleted access key") // so the session's key still works
	b.awaitS3(second, http.MethodGet, "access-keys", "InvalidAccessKeyId")
	b.Follow(row(first) + ".delete button")
	if b.Count(".sign-in") != 1 {
		t.Errorf("after deleting the session's key, the page shows: %s", b.Text("main"))
	}
}

func TestAccessGroupsAndPolicies(t *testing.T) {
	testcluster.Soak(t)
	const markup = `</textarea><script>alert(1)</script><img src=x onerror=alert(2)> &amp;`
	const document = "\n" + `{"Version": "2012-10-17", "Statement": [
  {"Effect": "Allow", "Action": "s3:GetObject",
   "Resource": ["arn:aws:s3:::access-logs/file", "arn:aws:s3:::access-logs/` + markup + `"]}]}`
	b := openAccess(t, "policies")
	b.addBuckets("access-logs")
	key := b.c.addUser(t, "access-grace")

	b.Follow("#create")
	b.Fill("[name=name]", "log-readers")
	misspelled := strings.Replace(document, "GetObject", "GetObjetc", 1)
	b.Fill("[name=document]", misspelled)
	b.Follow("#editor button")
	b.expect("#problem", "s3:GetObjetc")
	b.Screenshot("policy-refused")
	if got := fieldValue(b.Browser, "[name=document]"); got != misspelled {
		t.Errorf("the refused text came back as %q", got)
	}
	b.Fill("[name=document]", document)
	b.submit("#editor button", "Created policy log-readers")
	b.expect("#document", markup)

	b.Open(b.c.page("groups"))
	b.Screenshot("groups-first")
	b.Follow("#create")
	b.Fill("[name=name]", "analysts")
	b.Fill("[name=bucket]", "access-reprots")
	b.Click("[name=attach][value=log-readers]")
	b.submit("#new button", "Bucket access-reprots does not exist yet")
	b.Fill("#add [name=add]", "ACCESS-grace")
	b.submit("#add button", "Added access-grace to group analysts")
	b.Screenshot("group")
	b.awaitS3(key, http.MethodGet, "access-logs", "")
	b.awaitS3(key, http.MethodPut, "access-logs", "AccessDenied")

	b.Follow("#members a")
	b.Fill("#attach select", "monitor")
	b.submit("#attach button", "Attached policy monitor")
	b.expect("#rights tr:has([href$=log-readers])", "Group analysts")
	b.Screenshot("user")
	b.Follow("#rights [href$=log-readers]")
	b.expect("#holders", "analysts")
	b.Screenshot("policy")
	b.Follow("#edit")
	if got := fieldValue(b.Browser, "[name=document]"); got != document {
		t.Errorf("the editor has %q", got)
	}
	b.Fill("[name=document]", strings.Replace(document, "GetObject", "PutObject", 1))
	b.submit("#editor button", "Saved policy")
	b.awaitS3(key, http.MethodPut, "access-logs", "")
	for _, tab := range []string{"users", "groups", "policies"} {
		b.Open(b.c.page(tab))
		b.Screenshot(tab)
	}

	b.Open(b.c.page("group?name=analysts"))
	b.submit("[name=revoke]", "Removed the grant for bucket access-reprots")
	b.submit("[name=remove]", "Removed access-grace from group analysts")
	b.awaitS3(key, http.MethodPut, "access-logs", "AccessDenied")
	b.submit("#delete button", "Deleted group analysts")
	b.Open(b.c.page("policy?name=log-readers"))
	b.submit("#delete button", "Deleted policy log-readers")
	if status := b.Open(b.c.page("policy?name=log-readers")); status != http.StatusNotFound {
		t.Errorf("the deleted policy has status %d", status)
	}
}

func TestAccessShowsAMonitorEverythingAndNoControls(t *testing.T) {
	b := openAccess(t, "users")
	client, ctx := b.c.admin(t), t.Context()
	key := b.c.addUser(t, "access-watcher", "monitor")
	must.Succeed(t, client.PutPolicy(ctx, "unused", []byte(`{"Statement": {"Effect": "Deny", "Action": "s3:PutObject", "Resource": "*"}}`)))
	_, err := client.CreateGroup(ctx, "watchers", admin.AccessChange{Grant: []admin.Grant{{Bucket: "access-watched"}}})
	must.Succeed(t, err)
	_, err = client.UpdateUser(ctx, "access-watcher", admin.AccessChange{Join: []string{"watchers"}})
	must.Succeed(t, err)

	const controls = `main form[method=post], main a[href*="/new-"], main a[href*="/edit-"]`
	for _, viewer := range []admin.Key{b.c.root(), key} {
		b.SignIn(b.c.Nodes[0].Admin, viewer.AccessKey, viewer.Secret)
		for page, text := range map[string]string{
			"users?filter=watch": "access-watcher", "user?name=access-watcher": "access-watched", "groups": "watchers", "group?name=watchers": "access-watcher",
			"keys?filter=watch": key.AccessKey, "policies": "unused", "policy?name=unused": "s3:PutObject",
			"new-user": "", "new-group": "", "new-key": "", "new-policy": "", "edit-policy?name=unused": "",
		} {
			if status, n := b.Open(b.c.page(page)), b.Count(controls); status != http.StatusOK || (n == 0) != (viewer == key) {
				t.Errorf("%s has status %d and %d controls for %s", page, status, n, b.Text("#user"))
			}
			b.expect("main", text)
		}
	}
	b.Open(b.c.page("user?name=access-watcher"))
	b.Screenshot("user-monitor")
}
