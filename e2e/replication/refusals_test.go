package replication

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"

	"objstore/internal/test/must"
	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
)

// refusesRule requires PutBucketReplication to fail with a status and a message.
func (r *rig) refusesRule(s stores.Server, bucket, document string, want int, texts ...string) {
	r.Helper()
	status, _, body := r.Try(s, http.MethodPut, bucket, "replication", document)
	if status != want {
		r.Fatalf("status %d, want %d: %s", status, want, body)
	}
	r.Mentions(string(body), texts...)
}

func (r *rig) keyFile(accessKey, secretKey string) string {
	return must.TempFile(r, fmt.Sprintf(`{"access_key": %q, "secret_key": %q}`, accessKey, secretKey))
}

func wrongTarget(l *link) {
	website := l.Proxy(l.to.Server, func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		fmt.Fprint(w, "<html>Welcome</html>")
	})
	untrusted := httptest.NewTLSServer(l.to.Through(healthy))
	defer untrusted.Close()
	for _, c := range []struct{ url, keyFile, cause string }{
		{fmt.Sprintf("https://%s:%d", l.network.Host(maxHosts), testcluster.BasePort), l.to.keyFile, "refused"},
		{website.URL, l.to.keyFile, "S3"},
		{untrusted.URL, l.to.keyFile, "--ca-file"},
		{l.to.URL, l.keyFile("nobody", l.to.SecretKey), "access key"},
		{l.to.URL, l.keyFile(l.to.AccessKey, "wrong-secret"), "secret"},
	} {
		args := []string{"target", "add", "wrong", "--s3", c.url, "--key-file", c.keyFile}
		if strings.HasPrefix(c.url, "https") {
			args = append(args, "--ca-file", l.cert.File)
		}
		out := l.adminFails(l.from, 1, args...)
		l.Mentions(out, c.cause)
	}
	if list := l.admin(l.from, "target", "list"); strings.Contains(list, "::wrong:") {
		l.Errorf("a refused target was saved:\n%s", list)
	}
}

func wrongDestination(l *link) {
	plain, unlocked := l.bucket+"-plain", l.bucket+"-versioned"
	l.Put(l.from.Server, plain, "")
	l.Put(l.to.Server, plain, "")
	l.VersionedBucket(l.to.Server, unlocked)
	for destination, cause := range map[string]string{"missing": "does not exist", plain: "versioning"} {
		l.refusesRule(l.from.Server, l.bucket, rule(l.arn, destination, ""), http.StatusBadRequest, destination, cause)
	}
	l.refusesRule(l.from.Server, plain, rule(l.arn, l.replica, ""), http.StatusBadRequest, "ersioning")
	l.refusesRule(l.from.Server, l.bucket, rule("unknown", l.replica, ""), http.StatusBadRequest, "unknown")
	if status, _, body := l.Try(l.from.Server, http.MethodGet, l.bucket, "replication", ""); status != http.StatusNotFound {
		l.Errorf("a refused rule was saved: %d %s", status, body)
	}
	l.Set(l.from.Server, l.bucket, "replication", rule(l.arn, unlocked, "")) // nothing is locked yet
	l.start()
	if left := l.versions(l.to, l.replica, ""); len(left) > 0 {
		l.Errorf("the check of the destination left %+v", left)
	}
}

func grants(l *link) {
	user, secret := "alice-"+l.bucket, rand.Text()
	l.admin(l.from, "user", "add", user, "--policy", "s3-admin", "--key-file", l.keyFile(user, secret))
	alice := &site{Server: l.ConnectTLS(l.from.URL, l.cert, user, secret), Cluster: l.from.Cluster}
	l.Mentions(l.adminFails(alice, 1, "target", "set", l.bucket, "--user", user), "admin:")
	document := rule(l.arn, l.replica, "")
	l.requests.Store(0)
	l.refusesRule(alice.Server, l.bucket, document, http.StatusForbidden, "--user")
	if l.requests.Load() > 0 {
		l.Error("a user without the grant made the node call the target")
	}
	l.admin(l.from, "target", "set", l.bucket, "--user", user)
	l.Set(alice.Server, l.bucket, "replication", document)
	l.put("allowed", "x")
	l.converges()

	// The rule reads with its author's rights.
	l.Set(l.from.Server, l.bucket, "policy", `{"Version":"2012-10-17","Statement":[{"Effect":"Deny",
"Principal":{"AWS":"arn:aws:iam:::user/`+user+`"},"Action":"s3:Get*","Resource":"arn:aws:s3:::`+l.bucket+`/denied"}]}`)
	l.put("denied", "x")
	l.await(l.from, "an attempt", func() bool { return l.status("denied", "") != "PENDING" })
	if len(l.versions(l.to, l.replica, "denied")) > 0 {
		l.Fatal("an object that the author may not read was copied")
	}
	l.Remove(l.from.Server, l.bucket, "policy")
	l.converges()

	l.admin(l.from, "target", "set", l.bucket, "--remove-user", user)
	l.put("revoked", "x")
	l.await(l.from, "the loss of the grant", func() bool { return strings.Contains(l.backlog().LastError, "--user") })
	l.put("revoked", "later")
	l.wait(l.from, l.bucket, timedOut)
	l.start() // root becomes the author
	l.converges()
}
