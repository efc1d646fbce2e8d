package apps

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"objstore/client"
	"objstore/iam/iamapi"
	"objstore/iam/oidc/oidctest"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
)

const (
	trainerSubject = "system:serviceaccount:default:trainer"
	putTrainerRole = "role put trainer --provider k8s --user trainer --service-account default/trainer " +
		"--claim kubernetes.io.namespace=default"
)

func (f *fixture) adminArgs(line string) []string {
	return append(strings.Fields("admin "+line), "--dir", f.cluster.Nodes[0].Data[0]+"/../..")
}

func (f *fixture) admin(line string) []byte {
	f.Helper()
	return f.run(testcluster.MustBinary(f), f.adminArgs(line)...)
}

func (f *fixture) requireMatch(text []byte, pattern string) {
	f.Helper()
	if !regexp.MustCompile(pattern).Match(text) {
		f.Fatalf("want %q in:\n%s", pattern, text)
	}
}

// pod returns a fixture with no key and a new home. It has a token for the role "trainer", and the
// file "model".
func (f *fixture) pod(token string) *fixture {
	p := *f
	p.dir = f.TempDir()
	p.writeTree(".", tree{"token": []byte(token), "model": []byte("weights")})
	p.env = slices.DeleteFunc(slices.Clone(f.env), func(v string) bool { return strings.Contains(v, "_ACCESS_KEY") })
	p.env = append(p.env, "HOME="+p.dir, "AWS_ENDPOINT_URL="+f.endpoint, "AWS_ROLE_ARN="+iamapi.RoleARNPrefix+"trainer",
		"AWS_WEB_IDENTITY_TOKEN_FILE="+filepath.Join(p.dir, "token"))
	return &p
}

// addTrainer creates the bucket, and the user and role "trainer" for the provider "k8s".
func (f *fixture) addTrainer() {
	f.createBucket()
	f.admin("user add trainer --no-key --access read-write --bucket " + f.bucket)
	f.admin(putTrainerRole)
}

// requireOurClientsRenew changes the role, which ends its sessions, between a write and a read of
// the Python client and of the Go client.
func (f *fixture) requireOurClientsRenew(token string) {
	pod := f.pod(token)
	sources, err := filepath.Abs("../../python/src")
	f.check(err)
	pod.env = append(pod.env, "PYTHONPATH="+sources, "PYTHONDONTWRITEBYTECODE=1")
	args := []string{f.script("objstore_web_identity.py"), f.bucket, "python", testcluster.MustBinary(f)}
	pod.run(testenv.AppTool(f, "conda/bin/python"), append(args, f.adminArgs(putTrainerRole+" --max-session 2h")...)...)

	c, err := client.New(client.Config{Endpoint: f.endpoint, HTTPOnly: true, WebIdentity: &client.WebIdentity{
		RoleARN: iamapi.RoleARNPrefix + "trainer", TokenFile: filepath.Join(pod.dir, "token"), Endpoint: f.endpoint}})
	f.check(err)
	defer c.Close()
	b, err := c.Alloc(len("weights"))
	f.check(err)
	defer b.Close()
	_, err = c.Put(f.Context(), f.bucket, "go", b, copy(b.Bytes(), "weights"))
	f.check(err)
	clear(b.Bytes())
	f.admin(putTrainerRole)
	_, err = c.Get(f.Context(), f.bucket, "go", b, 0, int64(len("weights")))
	f.check(err)
	f.requireMatch(b.Bytes(), "^weights$")
}

// requireAudited checks that the first node's log names the subject of a session, but not its token.
func (f *fixture) requireAudited(token string) {
	f.Helper()
	log := must.ReadFile(f, f.cluster.Nodes[0].Data[0]+"/../log")
	f.requireMatch(log, `allowed.*sts:AssumeRoleWithWebIdentity.* user=trainer role=trainer subject=`+trainerSubject)
	if strings.Contains(string(log), token[strings.LastIndex(token, "."):]) {
		f.Error("the log has the token's signature")
	}
}

// testWebIdentity is the part of TestKubernetesJobsNeedNoStoredKey that needs no Kubernetes.
func testWebIdentity(f *fixture) {
	issuer := oidctest.New(f)
	f.writeTree(".", tree{"jwks.json": []byte(issuer.Keys())})
	f.admin("provider put k8s --keys-file jwks.json --issuer " + issuer.URL)
	f.addTrainer()
	token := issuer.Token(trainerSubject, map[string]any{"kubernetes.io": map[string]string{"namespace": "default"}})
	f.pod(token).run(testenv.AppTool(f, "conda/bin/python"), f.script("boto3_web_identity.py"), f.bucket, "model")
	f.requireTree(f.readObjects(""), tree{"model": []byte("weights")})
	f.requireAudited(token)
	f.requireOurClientsRenew(token)
	for _, step := range [][2]string{
		{"provider list", "k8s +" + issuer.URL + " +objstore"},
		{"provider show K8S", `keys +stored: \w+`},
		{"role list", "trainer +k8s +trainer +" + trainerSubject},
		{"role show trainer", "arn +" + iamapi.RoleARNPrefix + "trainer"},
		{"role put dn --provider k8s --user trainer --subject CN=a,O=b --max-session 2h", `(?s)CN=a,O=b\n.*session +2h`},
		{"user show trainer", "roles +dn, trainer"},
		{"role remove dn", "Removed"},
		{"provider remove k8s --with-roles", "Removed"},
		{"role list --json", `^\[\]`},
	} {
		f.requireMatch(f.admin(step[0]), step[1])
	}
}
