package console

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"objstore/admin"
	"objstore/e2e/internal/browser"
	"objstore/iam/audit"
	"objstore/iam/oidc/oidctest"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
)

// signOnRig is a cluster whose console signs in through the npm package oidc-provider. The two have
// different addresses, so the browser treats them as different sites. alice is in the group
// photographers, and bob is also in operators.
type signOnRig struct {
	*cluster
	t        *testing.T
	b        *browser.Browser
	auditLog string
}

// startSignOn registers the console with the provider as client. settings are as in startCluster.
func startSignOn(t *testing.T, client map[string]any, settings ...string) *signOnRig {
	modules := testenv.AppTool(t, "oidc/node_modules")
	node := testenv.Program(t, "node")
	folder := writeCertificate(t)
	r := &signOnRig{t: t, b: browser.Start(t), auditLog: filepath.Join(folder, "audit.log")}
	r.cluster = startCluster(t, 1, append(settings,
		"OBJ_CONSOLE_OIDC_PROVIDER=corp", "OBJ_CONSOLE_OIDC_SCOPES=email, groups", "OBJ_AUDIT_LOG="+r.auditLog)...)

	client["client_id"], client["redirect_uris"] = "objstore-console", []string{r.page("sign-in/callback")}
	registration, err := json.Marshal(client)
	must.Succeed(t, err)
	cmd, log := exec.Command(node, filepath.Join("testdata", "provider.cjs"), folder, string(registration)), filepath.Join(folder, "log")
	cmd.Env = append(testenv.Environ(), "NODE_PATH="+modules)
	provider, err := testcluster.StartProcess(cmd, log)
	must.Succeed(t, err)
	t.Cleanup(provider.Kill)
	var issuer [][]byte
	r.b.Until("the provider listens", func() bool {
		must.Succeed(t, provider.Err())
		text := must.ReadFile(t, log)
		issuer = regexp.MustCompile(`(?m)^issuer (\S+)\n`).FindSubmatch(text)
		return issuer != nil
	})
	r.run("provider put corp --audience objstore-console --issuer "+string(issuer[1]), "--issuer-ca", filepath.Join(folder, "cert.pem"))
	r.addBucket(t, "photos")
	r.run("user add photographer --no-key --bucket photos --access read-write")
	r.run("role put photographers --provider corp --user photographer --claim-like groups=photo*")
	return r
}

func (r *signOnRig) run(line string, more ...string) {
	r.t.Helper()
	_, err := r.Run(r.t.Context(), append(append(strings.Fields("admin "+line), more...), "--dir", r.Dir)...)
	must.Succeed(r.t, err)
}

// signOn clicks a button of the sign-in page, and fills in the provider's two forms.
func (r *signOnRig) signOn(button, name string) {
	r.t.Helper()
	r.b.Click(button)
	r.b.Await(".login-submit", "Sign-in")
	r.b.Fill("[name=login]", name)
	r.b.Fill("[name=password]", "any")
	r.b.Click(".login-submit")
	r.b.Await(".login-submit", "Continue")
	r.b.Click(".login-submit")
}

// awaitSession waits until a page of the session has loaded with its scripts.
func (r *signOnRig) awaitSession(person, role string) {
	r.t.Helper()
	r.b.Await(".masthead form", person+"@example.net as "+role)
	r.b.Until("the page has loaded", func() bool { return browser.Eval[bool](r.b, `() => document.readyState === "complete"`) })
}

func (r *signOnRig) requireAudited(action string, outcome audit.Outcome, role, subject string) {
	r.t.Helper()
	r.b.Until("the audit log has "+action, func() bool {
		text := must.ReadFile(r.t, r.auditLog)
		for line := range strings.Lines(string(text)) {
			var e audit.Event
			if json.Unmarshal([]byte(line), &e) == nil && e.Action == action && e.Outcome == outcome && e.Role == role && e.Subject == subject {
				return true
			}
		}
		return false
	})
}

func TestSingleSignOnGivesOnlyTheRolesRights(t *testing.T) {
	t.Parallel()
	r := startSignOn(t, map[string]any{"token_endpoint_auth_method": "none"})
	b := r.b
	r.addBucket(t, "payroll")
	r.put(t, "payroll", "salaries", []byte("secret"))

	b.Open(r.page("objects?bucket=photos"))
	b.Screenshot("sign-on")
	r.signOn("#sign-on", "alice")
	r.awaitSession("alice", "photographers")
	_, paths := writeFiles(t, map[string][]byte{"a.txt": []byte("by a role")})
	b.ChooseFiles("#upload-files", paths...)
	b.Await("#objects", "a.txt")
	if _, content := b.Download("#objects a.download"); string(content) != "by a role" {
		t.Errorf("the download is %q", content)
	}
	b.Follow("#objects a.share")
	b.Screenshot("sign-on-share")
	requireShown(t, b, "#shortened", "cannot outlast your session")
	link := b.Text("#link")
	fetch := func() string {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, link, http.NoBody)
		must.Succeed(t, err)
		response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
		must.Succeed(t, err)
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		must.Succeed(t, err)
		return string(body)
	}
	if got := fetch(); got != "by a role" {
		t.Errorf("the link gives %s", got)
	}

	for _, page := range []string{"overview", "users", "objects?bucket=payroll", "download?bucket=payroll&key=salaries"} {
		if status := b.Open(r.page(page)); status != http.StatusForbidden {
			t.Errorf("%s has status %d: %s", page, status, b.Text("main"))
		}
	}
	r.requireAudited("sts:AssumeRoleWithWebIdentity", audit.Allowed, "photographers", "alice")
	r.requireAudited("console:SignIn", audit.Allowed, "photographers", "alice")
	r.requireAudited("s3:GetObject", audit.Denied, "photographers", "alice")

	r.run("role remove photographers")
	b.Open(r.page("buckets"))
	if b.Count(".sign-in") != 1 || !strings.Contains(fetch(), "InvalidToken") {
		t.Errorf("without the role, the link gives %s, and the page shows: %s", fetch(), b.Text("main"))
	}
	b.Click("#sign-on") // the provider remembers her
	b.Await("#problem", "no role admits you")
	b.Screenshot("sign-on-no-role")
}

func TestSingleSignOnWithAClientSecretAndSeveralRoles(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	const secret = "s3cret+/=&%"
	secretFile := filepath.Join(t.TempDir(), "secret")
	must.Succeed(t, os.WriteFile(secretFile, []byte("outdated\n"), 0o600))
	r := startSignOn(t, map[string]any{"client_secret": secret}, "OBJ_CONSOLE_OIDC_SECRET_FILE="+secretFile)
	b := r.b
	r.run("user add operator --no-key --policy monitor")
	r.run("role put operators --provider corp --user operator --claim groups=operators")

	b.Open(r.page("sign-in"))
	b.Click("#sign-on")
	b.Await(".login-help", "Cancel")
	b.Click(".login-help a")
	b.Await("#problem", "access_denied")
	r.signOn("#sign-on", "bob")
	b.Await("#problem", "invalid_client")

	must.Succeed(t, os.WriteFile(secretFile, []byte(secret+"\r\n"), 0o600))
	b.Click("#sign-on")
	b.Await("#roles", "photographers")
	b.Screenshot("sign-on-roles")
	b.Click("#roles [value=operators]")
	r.awaitSession("bob", "operators")
	for page, want := range map[string]int{"users": http.StatusOK, "objects?bucket=photos": http.StatusForbidden} {
		if status := b.Open(r.page(page)); status != want {
			t.Errorf("%s has status %d: %s", page, status, b.Text("main"))
		}
	}

	b.Follow("#sign-out")
	requireShown(t, b, "#left", "sign out of your provider")
	b.Open(r.page("buckets"))
	if b.Count(".sign-in") != 1 {
		t.Errorf("after signing out, the page shows: %s", b.Text("main"))
	}
	r.signOn("#other-account", "alice")
	r.awaitSession("alice", "photographers")
}

func TestTheOverviewWarnsAboutAProviderThatIsDown(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	c, provider := startCluster(t, 1), oidctest.Serve(t)
	client := c.admin(t)
	c.addUser(t, "job")
	_, err := client.PutProvider(t.Context(), "k8s", admin.ProviderRequest{Issuer: provider.URL, CA: provider.CA, Audiences: []string{oidctest.Audience}})
	must.Succeed(t, err)
	role, err := client.PutRole(t.Context(), "job", admin.RoleRequest{Provider: "k8s", User: "job", Subjects: []string{"pod"}})
	must.Succeed(t, err)
	provider.Intercept.Store(new(func(w http.ResponseWriter, _ *http.Request) bool {
		w.WriteHeader(http.StatusBadGateway)
		return true
	}))
	_, err = sts.New(sts.Options{BaseEndpoint: &c.Nodes[0].S3, Region: c.Region, Retryer: aws.NopRetryer{}}).AssumeRoleWithWebIdentity(t.Context(),
		&sts.AssumeRoleWithWebIdentityInput{RoleArn: &role.ARN, RoleSessionName: new("job"), WebIdentityToken: new(provider.Token("pod", nil))})
	if err == nil || !strings.Contains(err.Error(), "IDPCommunicationError") {
		t.Fatalf("got %v", err)
	}
	warns := func() bool {
		info, err := client.Info(t.Context())
		must.Succeed(t, err)
		return slices.ContainsFunc(info.Warnings, func(w string) bool { return strings.Contains(w, "keys of provider k8s") && strings.Contains(w, "502") })
	}
	b := c.signIn(t, c.root())
	b.Await("main", "cannot fetch the keys of provider k8s")
	b.Until("admin info warns", warns)
	must.Succeed(t, client.DeleteProvider(t.Context(), "k8s", true))
	b.Until("the warning ends", func() bool { return !warns() })
}
