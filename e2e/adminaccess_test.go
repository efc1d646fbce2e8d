package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"objstore/admin"
	adminserver "objstore/admin/server"
	"objstore/internal/edge/sigv4"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testclient"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testsdk"
	"objstore/internal/test/testwait"
)

// operator runs the admin commands of a cluster in one subtest.
type operator struct {
	*cluster
	t     *testing.T
	stdin string
	env   []string // a credential; nil uses --dir
}

// admin runs "objstore admin LINE". It checks the exit status, and that the output matches each regular expression.
func (o operator) admin(status int, line string, want ...string) string {
	o.t.Helper()
	args := strings.Fields("admin " + line)
	if o.env != nil {
		args = append(args, "--endpoint", o.Nodes[0].Admin)
	} else if !strings.Contains(line, "--dir") {
		args = append(args, "--dir", o.dir)
	}
	cmd := exec.CommandContext(testwait.Context(o.t, patience.Limit), o.bin, args...)
	var stderr bytes.Buffer
	cmd.Env = append(testcluster.Environ(), o.env...)
	cmd.Stdin = strings.NewReader(o.stdin)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	all := string(out) + stderr.String()
	if cmd.ProcessState.ExitCode() != status {
		o.t.Fatalf("admin %s: %v, want exit status %d\n%s", line, err, status, all)
	}
	for _, pattern := range want {
		if !regexp.MustCompile(pattern).MatchString(all) {
			o.t.Errorf("admin %s: the output does not match %q:\n%s", line, pattern, all)
		}
	}
	return string(out)
}

// newKey runs a command that prints a key as shell exports.
func (o operator) newKey(line string, want ...string) admin.Key {
	o.t.Helper()
	out := o.admin(0, line, want...)
	m := regexp.MustCompile(`export AWS_ACCESS_KEY_ID=(\S+)\nexport AWS_SECRET_ACCESS_KEY='?([^\s']+)`).FindStringSubmatch(out)
	if m == nil {
		o.t.Fatalf("admin %s printed no key:\n%s", line, out)
	}
	return admin.Key{AccessKey: m[1], Secret: m[2]}
}

func (o operator) as(key admin.Key, more ...string) operator {
	o.env = append(more, "AWS_ACCESS_KEY_ID="+key.AccessKey, "AWS_SECRET_ACCESS_KEY="+key.Secret)
	return o
}

func (o operator) input(text string) operator {
	o.stdin = text
	return o
}

// put checks the status of a PutObject at the node that the commands use.
func (o operator) put(status int, key admin.Key, bucket string) {
	o.t.Helper()
	client := testsdk.S3(o.Nodes[0].S3, o.Region, key.AccessKey, key.Secret)
	err := putObject(o.t, client, bucket, "object", []byte("12345"))
	if a, _ := answered(err); (err == nil) != (status == http.StatusOK) || (err != nil && a.status != status) {
		o.t.Errorf("PUT in %s as %s: %v, want status %d", bucket, key.AccessKey, err, status)
	}
}

func TestAccessIsManagedWithTheAdminCommands(t *testing.T) {
	t.Parallel()
	log := filepath.Join(t.TempDir(), "audit.jsonl")
	c := startCluster(t, options{env: []string{"OBJ_AUDIT_LOG=" + log}})
	for _, bucket := range []string{"photos", "logs"} {
		createBucket(t, c.sdk(c.Nodes[0], 3), bucket)
	}
	step := func(name string, f func(operator)) { t.Run(name, func(t *testing.T) { f(operator{cluster: c, t: t}) }) }
	step("routes", checkEveryAdminRoute)
	step("users and keys", manageUsersAndKeys)
	step("groups and policies", manageGroupsAndPolicies)
	step("temporary credentials", administerWithASession)
	step("quota", manageQuota)
	step("owner limits", limitAnOwner)
	step("root key", rotateRootKey)
	step("audit log", func(o operator) { checkAuditLog(o, log) })
}

// checkEveryAdminRoute is generated from the route table. An admitted request may still fail, for lack of parameters.
func checkEveryAdminRoute(o operator) {
	t, ctx := o.t, testwait.Context(o.t, 2*patience.Limit)
	root, err := admin.NewClient([]string{o.Nodes[0].Admin}, o.AccessKey, o.SecretKey, o.Region)
	must.Succeed(t, err)
	allow := func(name, element, action string) {
		must.Succeed(t, root.PutPolicy(ctx, name, fmt.Appendf(nil, `{"Version":"2012-10-17","Statement":{"Effect":"Allow",%q:%q,"Resource":"*"}}`, element, action)))
	}
	allow("only", "Action", "s3:GetObject")
	allow("others", "Action", "s3:GetObject")
	keys := map[string]admin.Key{"no rights": o.newKey("user add nobody", "nobody has no rights yet"), "only that action": o.newKey("user add only --policy only"),
		"all other actions": o.newKey("user add others --policy others"), "anonymous": {}}
	for _, route := range adminserver.Routes() {
		allow("only", "Action", route.Action)
		allow("others", "NotAction", route.Action)
		method, path, _ := strings.Cut(route.Pattern, " ")
		query := "seconds=-1"
		if route.Action == adminserver.ActionUsage {
			query = "name=photos"
		}
		for caller, key := range keys {
			r, err := http.NewRequestWithContext(ctx, method, o.Nodes[0].Admin+path+"?"+query, nil)
			must.Succeed(t, err)
			testclient.Client{AccessKey: key.AccessKey, SecretKey: key.Secret, Region: o.Region}.Sign(r, sigv4.EmptyPayload)
			resp, err := http.DefaultClient.Do(r)
			must.Succeed(t, err)
			_ = resp.Body.Close()
			if refused := resp.StatusCode == http.StatusForbidden; refused == (caller == "only that action") || resp.StatusCode >= http.StatusInternalServerError {
				t.Errorf("%s (%s), caller with %s: status %d", route.Pattern, route.Action, caller, resp.StatusCode)
			}
		}
	}
}

func manageUsersAndKeys(o operator) {
	alice := o.newKey("user add alice --bucket photos --access read-write", "AWS_ENDPOINT_URL="+o.Nodes[0].S3)
	o.put(200, alice, "photos")
	o.put(403, alice, "logs")
	o.as(alice).admin(1, "info", "admin:GetInfo")
	remote := o.as(admin.Key{AccessKey: o.AccessKey, Secret: o.SecretKey})
	remote.admin(0, "key remove "+remote.newKey("key create alice", "AWS_ENDPOINT_URL="+o.Nodes[0].S3+"\n").AccessKey)
	o.admin(1, "user add alice", "exists")
	o.admin(0, "user set alice --bucket photos,lgos --rdma-networks 10.1.2.3/16", `photos \(read\)`, "10.1.0.0/16", "lgos does not exist")
	o.put(403, alice, "photos")
	o.admin(0, "user set alice --bucket photos --access rw --remove-bucket lgos --rdma-networks any", `buckets +photos \(read-write\)\n`, "networks +any")
	o.admin(0, "user disable alice", "disabled")
	o.put(403, alice, "photos")
	o.admin(0, "user enable alice")

	imported := admin.Key{AccessKey: "IMPORTEDKEY", Secret: importedSecret}
	o.input("AWS_ACCESS_KEY_ID=IMPORTEDKEY\nAWS_SECRET_ACCESS_KEY="+importedSecret).admin(0, "key create alice --key-file - --expires 30d", "It expires at")
	o.put(200, imported, "photos")
	o.admin(0, "key disable IMPORTEDKEY")
	o.put(403, imported, "photos")
	o.admin(0, "key list alice", `IMPORTEDKEY +alice +disabled +\S+ +2\S+Z`)
	o.admin(0, "key enable IMPORTEDKEY")
	o.put(200, imported, "photos")
	if out := o.admin(0, "user show alice --json", "IMPORTEDKEY") + o.admin(0, "key list --json"); strings.Contains(out, "secret") {
		o.t.Errorf("a secret was shown again:\n%s", out)
	}
	o.admin(0, "key remove IMPORTEDKEY")
	o.put(403, imported, "photos")
	o.admin(0, "user list", `alice +enabled +- +- +photos`)
	o.admin(0, "user remove alice")
	o.put(403, alice, "photos")
	for _, line := range []string{"user show alice", "user remove alice", "key create alice", "key list alice", "key remove IMPORTEDKEY", "user add bob --group none"} {
		o.admin(3, line)
	}
}

const importedSecret = "an-imported-secret-of-forty-characters-x" //nolint:gosec // of a test cluster

func manageGroupsAndPolicies(o operator) {
	const document = `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:PutObject","Resource":"arn:aws:s3:::logs/*"}}`
	o.input(strings.Replace(document, "PutObject", "PutObjcet", 1)).admin(2, "policy put writers -", "PutObjcet")
	o.input(document).admin(0, "policy put writers -")
	o.admin(0, "policy show writers", regexp.QuoteMeta(document))
	o.admin(0, "group add team --bucket photos")
	bob := o.newKey("user add bob --group team")
	o.put(403, bob, "logs")
	o.admin(0, "policy attach writers --group team")
	o.put(200, bob, "logs")
	o.admin(0, "policy list", `writers +custom +- +team`, `monitor +built-in`)
	o.admin(1, "policy remove writers")
	o.admin(0, "policy detach writers --group team")
	o.put(403, bob, "logs")
	o.admin(0, "policy remove writers")
	o.admin(0, "group set team --policy monitor")
	o.as(bob).admin(0, "group show team", "members +bob")
	o.as(bob).admin(1, "group remove team", "admin:DeleteGroup")
	o.admin(0, "group list", `team +bob +monitor +photos \(read\)`)
	o.admin(0, "user set bob --remove-group team")
	o.admin(0, "group remove team")
}

func administerWithASession(o operator) {
	ops := o.newKey("user add ops --policy admin")
	client := sts.New(sts.Options{BaseEndpoint: &o.Nodes[0].S3, Region: o.Region, Credentials: credentials.NewStaticCredentialsProvider(ops.AccessKey, ops.Secret, "")})
	role, err := client.AssumeRole(testwait.Context(o.t, patience.Limit), &sts.AssumeRoleInput{RoleArn: aws.String("arn:aws:iam::000000000000:role/any"), RoleSessionName: aws.String("test"),
		Policy: aws.String(`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"admin:List*","Resource":"*"}}`)})
	must.Succeed(o.t, err)
	session := o.as(admin.Key{AccessKey: *role.Credentials.AccessKeyId, Secret: *role.Credentials.SecretAccessKey}, "AWS_SESSION_TOKEN="+*role.Credentials.SessionToken)
	session.admin(0, "user list", "ops")
	session.admin(1, "user add eve", "admin:CreateUser")
	o.as(ops).admin(1, "key rotate-root", "only a root key")
}

func manageQuota(o operator) {
	owner := o.newKey("user add owner --policy own-buckets")
	createBucket(o.t, testsdk.S3(o.Nodes[0].S3, o.Region, owner.AccessKey, owner.Secret), "small")
	o.admin(0, "bucket quota small 4")
	o.put(403, owner, "small")
	o.admin(0, "bucket quota s3://small 1KiB")
	o.put(200, owner, "small")
	o.admin(0, "bucket list", `small +owner +off +off +1 +1 +5 B +1.0 KiB`, `photos +root`)
	o.admin(0, "bucket quota small none")
	o.admin(0, "bucket show small", "objects +1\n", "quota +none")
	o.admin(3, "bucket show absent")
	o.admin(3, "bucket quota absent 1GB")
}

func rotateRootKey(o operator) {
	old := admin.Key{AccessKey: o.AccessKey, Secret: o.SecretKey}
	renewed := o.newKey("key rotate-root --dir "+o.Nodes[0].Data[0], "Revoked the old root key "+old.AccessKey)
	o.as(old).admin(1, "info", "If the root key was rotated")
	o.put(200, renewed, "photos")
	o.admin(0, "key list root", renewed.AccessKey)
	o.run("dev", "add", "--dir", o.dir)
	o.run("dev", "add", "--drive-on", "n1", "--dir", o.dir) // it calls drive add
	o.stop()
	o.start()
	if len(o.Nodes) != 5 || len(o.Nodes[0].Data) != 2 {
		o.t.Fatalf("dev.json has %+v", o.Nodes)
	}
	for _, dir := range o.Nodes[0].Data {
		o.admin(0, "key list root --dir "+dir, renewed.AccessKey)
	}
	o.admin(0, "user list", "owner")
	if o.AccessKey != renewed.AccessKey {
		o.t.Errorf("after a restart, dev.json has the key %s, want %s", o.AccessKey, renewed.AccessKey)
	}
}

func checkAuditLog(o operator, path string) {
	text := readLog(path) // the restart has flushed the denials
	var summary string
	for line := range bytes.Lines(text) {
		var e map[string]string
		if err := json.Unmarshal(line, &e); err != nil {
			o.t.Fatalf("%q: %v", line, err)
		}
		summary += strings.Join([]string{e["api"], e["outcome"], e["action"], e["user"], e["resource"]}, " ") + "\n"
	}
	for _, want := range []string{"admin changed admin:CreateUser root user/alice", "admin failed admin:CreateUser root user/alice", "admin denied admin:GetInfo alice",
		"admin denied admin:CreateBackup  ", "admin changed admin:CreateJoinToken only", "admin changed admin:SetBucketQuota root bucket/small", "s3 denied s3:PutObject alice"} {
		if !strings.Contains(summary, want) {
			o.t.Errorf("the audit log has no %q", want)
		}
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 || bytes.Contains(text, []byte(importedSecret)) || bytes.Contains(text, []byte(o.SecretKey)) {
		o.t.Errorf("the audit log is not private, or has a secret: %v", err)
	}
}
