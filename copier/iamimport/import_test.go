package iamimport

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"objstore/admin"
	"objstore/admin/server"
	"objstore/admin/server/servertest"
	"objstore/cluster"
	"objstore/iam"
	"objstore/iam/iamtest"
	"objstore/internal/oerr"
	"objstore/s3/apierr"
	"objstore/s3/auth"
)

// target is the real admin API over a real group 0 in memory.
type target struct {
	servertest.Node
	*iamtest.Cluster
	t      *testing.T
	client *admin.Client
	opts   Options
	writes atomic.Int64 // how many more changes succeed

	hidesPolicies atomic.Bool // the caller lacks s3:GetBucketPolicy
}

func (c *target) Info(context.Context) (admin.Info, error) {
	return admin.Info{ClusterID: c.Source.View().ClusterID.String(), Format: c.Source.View().Format}, nil
}

func newTarget(t *testing.T) *target {
	c := &target{Cluster: iamtest.New(t, iamtest.Options{}), t: t}
	c.writes.Store(1 << 30)
	api := servertest.Handler(t, server.Config{Authorize: func(r *http.Request, _ string) (server.Caller, error) {
		if r.Method != http.MethodGet && c.writes.Add(-1) < 0 {
			return server.Caller{}, oerr.Errorf("test", oerr.Unavailable, "stopped")
		}
		sum, err := hex.DecodeString(r.Header.Get("X-Amz-Content-Sha256"))
		return server.Caller{User: "root", Root: true, Permit: bucketRows{c: c}, BodySHA256: [sha256.Size]byte(sum)}, err
	}}, c.Authority, bucketRows{c: c}, c)
	verifier, err := auth.New(auth.Config{Region: "us-east-1", Identify: c.Authority.Identify})
	must(t, err)
	mux := http.NewServeMux()
	mux.Handle("/", api)
	mux.HandleFunc("POST /{$}", func(w http.ResponseWriter, r *http.Request) {
		query, _ := auth.ParseQuery(r.URL.RawQuery)
		empty := func() ([sha256.Size]byte, error) { return sha256.Sum256(nil), nil }
		if _, err := verifier.VerifySTS(r.Context(), &auth.Request{HTTP: r, Path: "/", Query: query, HashBody: empty}); err != nil {
			fmt.Fprintf(w, "<Code>%s</Code>", apierr.From(err).Code)
			return
		}
		fmt.Fprint(w, "<GetCallerIdentityResult/>")
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	c.opts = Options{Source: "minio:9000", SourceKey: "minio-root", Endpoint: server.URL, Region: "us-east-1"}
	c.client, err = admin.NewClient([]string{server.URL}, "any", "any", "us-east-1")
	must(t, err)
	return c
}

func (c *target) try(f files) (Report, error) {
	e, err := readArchive(f.zip(c.t))
	must(c.t, err)
	report, err := Import(c.t.Context(), c.client, e, c.opts)
	if text := fmt.Sprint(report, err); strings.Contains(text, "hunter") {
		c.t.Errorf("a secret is in %s", text)
	}
	return report, err
}

// run imports an archive, and requires some notes.
func (c *target) run(f files, notes ...string) Report {
	c.t.Helper()
	report, err := c.try(f)
	must(c.t, err)
	for _, note := range notes {
		if !strings.Contains(fmt.Sprint(report.Notes), note) {
			c.t.Errorf("no note says %q: %v", note, report.Notes)
		}
	}
	return report
}

// readable returns which of the objects a to d each working key of a user can read, by KEY:SECRET.
func (c *target) readable() map[string]string {
	result := map[string]string{}
	for key := range c.Source.View().Keys {
		who, err := c.Authority.Identify(c.t.Context(), key, "")
		for object := range strings.SplitSeq("abcd", "") {
			req := iam.Request{Action: "s3:GetObject", Bucket: "data", Key: object}
			if err == nil && !who.Root && c.Authority.Authorize(c.t.Context(), who, &req) == nil {
				result[key+":"+string(who.Secret)] += object
			}
		}
	}
	return result
}

func (c *target) wantReadable(want map[string]string) {
	c.t.Helper()
	if got := c.readable(); !maps.Equal(got, want) {
		c.t.Errorf("readable: %v\nwant      %v", got, want)
	}
}

const (
	on      = `{"secretKey":"hunter-1","status":"enabled"}`
	off     = `{"secretKey":"hunter-1","status":"disabled"}`
	rotated = `{"secretKey":"hunter-2","status":"enabled"}`
)

// account returns a service account. Its further members replace the defaults.
func account(parent, more string) string {
	return fmt.Sprintf(`{"parent":%q,"secretKey":"hunter-1","status":"on","claims":{"sa-policy":"inherited-policy"}%s}`, parent, more)
}

func before() files {
	return files{
		"policies": `"one":` + doc("Allow * *", "Deny * data/a", "Deny * data/b") + `,"two":` + doc("Deny * data/c") +
			`,"old":` + doc("Allow * data/a"),
		"users":          `"ann":` + on + `,"bob":` + on + `,"cat":` + on + `,"dan":` + off + `,"eve":` + on,
		"groups":         `"team":{"status":"enabled","members":["bob","cat","dan"]}`,
		"user_mappings":  `"ann":{"policy":"one,two"},"eve":{"policy":"old"}`,
		"group_mappings": `"team":{"policy":"one,two"}`,
		"svcaccts":       `"job":` + account("ann", "") + `,"gone":` + account("ann", "") + `,"idle":` + account("ann", `,"status":"off"`),
	}
}

// after moves the Deny of a to the policy that is written last, and changes each user in another way.
func after() files {
	f := before()
	f["policies"] = `"one":` + doc("Allow * *") + `,"two":` + doc("Deny * data/a", "Deny * data/d")
	f["users"] = `"ann":` + rotated + `,"bob":` + on + `,"cat":` + off + `,"dan":` + rotated
	f["user_mappings"] = `"ann":{"policy":"one,two"}`
	f["svcaccts"] = `"job":` + account("ann", `,"sessionPolicy":`+doc("Allow * data/b")) + `,"idle":` + account("ann", "")
	return f
}

//test:race-soak
func TestAnInterruptedImportGivesEachKeyItsOldRightsItsNewOnesOrNone(t *testing.T) {
	first := map[string]string{"ann:hunter-1": "d", "bob:hunter-1": "d", "cat:hunter-1": "d", "eve:hunter-1": "a",
		"job:hunter-1": "d", "gone:hunter-1": "d"}
	second := map[string]string{"ann:hunter-2": "bc", "bob:hunter-1": "bc", "dan:hunter-2": "bc",
		"job:hunter-1": "b", "idle:hunter-1": "bc"}
	for writes, stopped := int64(0), true; stopped; writes++ {
		c := newTarget(t)
		stopped = false
		step := func(f files, old, want map[string]string) {
			c.writes.Store(writes)
			_, err := c.try(f)
			if (err != nil) != (c.writes.Swap(1<<30) < 0) {
				t.Fatalf("after %d writes: %v", writes, err)
			}
			stopped = stopped || err != nil
			for key, got := range c.readable() {
				if got != old[key] && got != want[key] {
					t.Fatalf("after %d writes, %s reads %s", writes, key, got)
				}
			}
			c.run(f)
			c.wantReadable(want)
		}
		step(before(), nil, first)
		step(after(), first, second)
		if !stopped && c.run(after(), "wildcards also cover").Changes != 0 {
			t.Fatal("a repeat still changes things")
		}
	}
}

func TestADryRunReportsTheSameAndWritesNothing(t *testing.T) {
	c := newTarget(t)
	for _, f := range []files{before(), after()} {
		c.opts.DryRun = true
		allowed := c.writes.Swap(0)
		dry := c.run(f)
		c.opts.DryRun = false
		c.writes.Store(allowed)
		if got := c.run(f); got.Changes == 0 || fmt.Sprint(got) != fmt.Sprint(dry) {
			t.Errorf("dry run: %v\nimport: %v", dry, got)
		}
	}
}

func TestARepeatKeepsOrReportsWhatAnOperatorDid(t *testing.T) {
	c := newTarget(t)
	a, ctx := c.Authority, t.Context()
	c.run(before())
	must(t, errorOf(a.UpdateUser(ctx, "ann", iam.Change{Disabled: new(true)})))
	must(t, a.SetKeyDisabled(ctx, "dan", true))
	must(t, a.PutPolicy(ctx, "local", doc("Deny * data/b")))
	must(t, errorOf(a.UpdateUser(ctx, "bob", iam.Change{Attach: []string{"local"}, Leave: []string{"team"}})))
	must(t, a.PutPolicy(ctx, "two", strings.Replace(string(c.Source.View().Policies["two"].Document), "data/c", "data/a", 1)))
	added, err := a.CreateKey(ctx, "bob", iam.KeyRequest{})
	must(t, err)
	c.run(after(), "stays disabled", `"dan" it is disabled here`, "it joins team", `"two" it was edited here`)
	c.wantReadable(map[string]string{"bob:hunter-1": "cd", added.AccessKey + ":" + added.Secret: "cd"})

	want := c.readable()
	c.opts.Source = "other:9000"
	c.run(files{"users": `"bob":` + rotated}, "imported from another address")
	c.wantReadable(want)
}

func TestNamesThatExistHereAreNotTakenOver(t *testing.T) {
	c := newTarget(t)
	everything := iam.Change{Attach: []string{"admin"}}
	must(t, errorOf(c.Authority.CreateGroup(t.Context(), "team", everything)))
	_, _, err := c.Authority.CreateUser(t.Context(), "Ann", everything, iam.KeyRequest{AccessKey: "bob", Secret: "local-secret"})
	must(t, err)
	f := files{
		"policies":       `"admin":` + doc("Allow * data/a") + `,"Admin":` + doc("Allow * data/b"),
		"users":          `"ann":` + on + `,"bob":` + on + `,"root":` + on + `,"` + iamtest.RootAccessKey + `":` + on,
		"groups":         `"team":{"status":"enabled","members":["ann"]}`,
		"group_mappings": `"team":{"policy":"admin"}`,
		"user_mappings":  `"root":{"policy":"Admin,read-only"}`,
	}
	c.run(f, "called ann_", "called root_", "called team_", "called admin_", "belongs to user Ann", "belongs to user root", "does not exist")
	c.wantReadable(map[string]string{"ann:hunter-1": "a", "root:hunter-1": "b", "bob:local-secret": "abcd"})
	if report := c.run(f); report.Changes != 0 {
		t.Errorf("the names are not stable: %+v", report)
	}
}

func TestKeysThatCannotBeCarriedOverGetNothing(t *testing.T) {
	c := newTarget(t)
	c.run(files{
		"users":            `"a b\u001b":` + on + `,"padded":{"secretKey":"hunter-1 ","status":"enabled"}`,
		"stsuser_mappings": `"uid=ann":{"policy":"readonly"}`,
		"group_mappings":   `"cn=team":{"policy":"readonly"}`,
		"svcaccts": `"orphan":` + account("nobody", "") +
			`,"ldap":` + account("minio-root", `,"claims":{"ldapUser":"uid=ann"}`) +
			`,"hidden":` + account("minio-root", `,"claims":{"sa-policy":"embedded-policy"}`) +
			`,"expired":` + account("minio-root", `,"expiration":"2001-01-01T00:00:00Z"`) +
			`,"valid":` + account("minio-root", `,"expiration":"2200-01-01T00:00:00Z"`),
	}, `\x1b" invalid access key`, "invalid secret key", `"uid=ann" LDAP and OpenID identities`,
		`"cn=team" LDAP and OpenID identities`, "is not in the archive", "come from LDAP", "denies everything", "has expired")
	c.wantReadable(map[string]string{"valid:hunter-1": "abcd"})
	if c.Source.View().Keys["valid"].Expires != 7258118400000 {
		t.Error("the expiry is lost")
	}
	if c.Authority.Authorize(t.Context(), c.Identify("valid", ""), &iam.Request{Action: "admin:GetInfo"}) == nil {
		t.Error("root's service account is an administrator")
	}
}

func TestRightsSurviveTheLimitsOfOneUser(t *testing.T) {
	c := newTarget(t)
	large := append(strings.Split(repeat(60, "Allow Get* bucket#/*"), ","), "Deny * data/a")
	f := files{
		"policies":       repeat(25, `"p#":`+doc("Allow GetObject *")) + `,"large":` + doc(large...),
		"users":          `"ann":` + on + `,"bob":` + on + `,"cat":` + on,
		"groups":         repeat(17, `"g#":{"status":"enabled","members":["bob"]}`),
		"group_mappings": `"g1":{"policy":"p1"},"g9":{"policy":"large"}`,
		"user_mappings":  `"ann":{"policy":"large,` + repeat(25, "p#") + `"},"cat":{"policy":"p1,large"}`,
		"svcaccts":       repeat(17, `"job#":`+account("cat", "")),
	}
	c.run(f, "because of its size", "gets a copy", "user of its own")
	want := map[string]string{}
	for key := range strings.SplitSeq("ann,bob,cat,"+repeat(17, "job#"), ",") {
		want[key+":hunter-1"] = "bcd"
	}
	c.wantReadable(want)
	if report := c.run(f); report.Changes != 0 {
		t.Errorf("a repeat still changes things: %+v", report)
	}
}

func TestAUserWhoseDenyHasNoRoomGetsNothing(t *testing.T) {
	c := newTarget(t)
	c.run(before())
	for i := len(c.Source.View().Policies); i < cluster.MaxPolicies; i++ {
		c.Exec(&cluster.Command{Op: cluster.OpPutPolicy, IAM: &cluster.IAMChange{Name: fmt.Sprint("p", i), Document: "{}"}})
	}
	f := before()
	f["policies"] += `,"three":` + doc("Deny * data/d")
	f["group_mappings"], f["svcaccts"] = `"team":{"policy":"one,three"}`, ""
	c.run(f, "has room for 2000", `"bob" it needs group "team"`)
	c.wantReadable(map[string]string{"ann:hunter-1": "d", "eve:hunter-1": "a"})
}

func TestNoKeyIsCreatedThatARepeatCouldNotRevoke(t *testing.T) {
	c := newTarget(t)
	for i := range cluster.MaxPolicies - 2 { // only the markers have room
		c.Exec(&cluster.Command{Op: cluster.OpPutPolicy, IAM: &cluster.IAMChange{Name: fmt.Sprint("p", i), Document: "{}"}})
	}
	if _, err := c.try(files{"users": `"ann":` + on}); err == nil || c.Source.View().Keys["ann"] != nil {
		t.Errorf("the import went on without its ledger: %v", err)
	}
}

func TestARepeatDisablesOnlyKeysThatItImported(t *testing.T) {
	c := newTarget(t)
	c.run(before())
	must(t, errorOf(c.Authority.CreateKey(t.Context(), "bob", iam.KeyRequest{AccessKey: "added", Secret: "local-secret"})))
	c.run(after(), `"added" it is not in the archive, and is kept`)
	if got := c.readable(); got["added:local-secret"] == "" || !c.Source.View().Keys["gone"].Disabled {
		t.Errorf("readable: %v; want the added key, and MinIO's revoked one disabled", got)
	}

	// Release 0.3 listed no keys.
	c = newTarget(t)
	c.run(before())
	must(t, c.Authority.DeletePolicy(t.Context(), newInventory(admin.Identities{}, archiveMarker(c.opts.Source)).pageName(0)))
	f := before()
	f["svcaccts"] = `"job":` + account("ann", "")
	c.run(f, `"gone" it is not in the archive, and is kept`)
	f["svcaccts"] = ""
	c.run(f, `"job" to match the archive, it is disabled`)
}

func TestTheArchiveOfAnotherMinIOChangesNothing(t *testing.T) {
	c := newTarget(t)
	c.run(before())
	want, other := c.readable(), files{"users": `"ann":` + rotated + `,"zed":` + on}
	if report, err := c.try(other); report.Changes != 0 || !strings.Contains(fmt.Sprint(err), "--accept-source") {
		t.Errorf("%d changes, %v", report.Changes, err)
	}
	c.wantReadable(want)
	c.opts.AcceptSource = true
	c.run(other)
	c.wantReadable(nil)
}
