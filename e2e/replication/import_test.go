package replication

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/test/stores"
)

// importer carries the identities of one site to another.
type importer struct {
	*rig
	backups int
}

// backup returns the arguments that import a new backup of a site.
func (i *importer) backup(s *site) []string {
	i.backups++
	file := fmt.Sprint(i.backups, ".backup")
	ca := adminJSON[struct {
		CA string `json:"ca_fingerprint"`
	}](i.rig, s, "backup", file, "--key-file", "backup.key.pub").CA
	return []string{"backup", "import-identities", file, "--key-file", "backup.key", "--ca-fingerprint", ca}
}

func (i *importer) addUser(s *site, args ...string) admin.Key {
	return adminJSON[admin.Key](i.rig, s, append([]string{"user", "add"}, args...)...)
}

func (i *importer) as(s *site, key admin.Key) stores.Server {
	return i.ConnectTLS(s.URL, i.cert, key.AccessKey, key.Secret)
}

func (i *importer) reads(s *site, key admin.Key, path string, want int) {
	i.Helper()
	if status, _, body := i.Try(i.as(s, key), http.MethodGet, path, "", ""); status != want {
		i.Errorf("%s reads %s: status %d, want %d: %s", key.User, path, status, want, body)
	}
}

// The Sid must not end the printed command's quotes.
const photosPolicy = `{"Version": "2012-10-17", "Statement": [
  {"Sid": "it's $(private)", "Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::photos/private/*",
   "Principal": {"AWS": ["arn:aws:iam:::user/intern", "arn:aws:iam:::user/editor"]}},
  {"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam:::user/job"}, "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*"}]}`

func TestAnImportNeverWidensRights(t *testing.T) {
	t.Parallel()
	r := &importer{rig: newRig(t)}
	main, dr := r.startSite(1), r.startSite(1)
	r.Exec(0, r.Command(r.binary, "admin", "backup", "keygen", "backup.key"))
	for _, s := range []*site{main, dr} {
		r.VersionedBucket(s.Server, "photos")
		r.Put(s.Server, "photos/cat", "cat")
		r.Put(s.Server, "photos/private/x", "secret")
	}
	intern, editor := r.addUser(main, "intern", "--bucket", "photos"), r.addUser(main, "editor", "--policy", "read-write")
	job, trainer := r.addUser(main, "job"), r.addUser(main, "trainer", "--bucket", "photos")
	r.Set(main.Server, "photos", "policy", photosPolicy)

	// Only the users whom the Deny covered wait for the policy, which the report has as a command.
	command := r.backup(main)
	r.Mentions(r.adminFails(dr, 3, append(command, "--dry-run")...), "a Deny for editor, intern", "put-bucket-policy")
	report := r.adminFails(dr, 3, command...)
	t.Log(report)
	r.reads(dr, intern, "photos/private/x", http.StatusForbidden)
	r.reads(dr, editor, "photos/private/x", http.StatusForbidden)
	r.reads(dr, trainer, "photos/private/x", http.StatusOK)
	lines := strings.Split(report, "\n")
	printed := lines[slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, "  aws ") })]
	document, _ := r.Exec(0, r.Command("bash", "-euc", `aws() { printf %s "$6"; }; `+printed))
	r.Set(dr.Server, "photos", "policy", document)
	r.admin(dr, command...)
	for _, key := range []admin.Key{intern, editor} {
		r.reads(dr, key, "photos/private/x", http.StatusForbidden)
		r.reads(dr, key, "photos/cat", http.StatusOK)
	}
	r.reads(dr, job, "photos/cat", http.StatusOK)

	// A grant must not reach another team's bucket of the same name, unless the operator says so.
	r.Put(main.Server, "scratch", "")
	bob, team := r.addUser(main, "bob", "--bucket", "scratch"), r.addUser(dr, "team", "--policy", "own-buckets")
	r.VersionedBucket(r.as(dr, team), "scratch")
	r.Put(r.as(dr, team), "scratch/plan", "ours")
	command = r.backup(main)
	r.Mentions(r.adminFails(dr, 3, append(command, "--dry-run")...), `bucket "scratch"`, "to let bob use it")
	t.Log(r.adminFails(dr, 3, command...))
	r.reads(dr, bob, "scratch/plan", http.StatusForbidden)
	r.admin(dr, append(command, "--accept-bucket", "scratch")...)
	r.reads(dr, bob, "scratch/plan", http.StatusOK)
	r.Mentions(r.admin(dr, command...), "Nothing needs to change")

	// A removed user must not return by way of the other site.
	r.admin(main, "user", "remove", "trainer")
	t.Log(r.admin(main, r.backup(dr)...))
	r.reads(main, trainer, "photos/cat", http.StatusForbidden)
	r.Call(r.as(main, team), http.MethodGet, "", "", "")

	// The admin port shows a policy only to those who may read it on the S3 port.
	monitor := r.addUser(main, "monitor", "--policy", "monitor")
	client, err := admin.NewClient([]string{main.Nodes[0].Admin()}, monitor.AccessKey, monitor.Secret, "us-east-1")
	r.Check(err)
	list, err := client.WithTLS(r.cert.Transport().TLSClientConfig).BucketsWithPolicies(t.Context())
	r.Check(err)
	if photos := list.Buckets[0]; photos.Name != "photos" || photos.Policy != nil {
		t.Errorf("a monitor sees %+v", photos)
	}
}
