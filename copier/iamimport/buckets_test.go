package iamimport

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/admin"
	"objstore/admin/server"
	"objstore/admin/server/servertest"
	"objstore/iam"
	"objstore/iam/oidc/oidctest"
	"objstore/internal/oerr"
)

// bucketRows serves the buckets of group 0, without the metadata groups that hold their objects.
// The bucket "unversioned" has one.
type bucketRows struct {
	server.BucketManager
	servertest.Permit
	c *target
}

func (r bucketRows) Buckets(ctx context.Context) (list admin.BucketList, err error) {
	for _, name := range sortedKeys(r.c.Source.View().Buckets) {
		b, _ := r.Bucket(ctx, name)
		list.Buckets = append(list.Buckets, b)
	}
	return list, nil
}

func (r bucketRows) Bucket(_ context.Context, name string) (admin.Bucket, error) {
	b := r.c.Source.View().Buckets[name]
	status := &admin.BucketStatus{Versioning: "enabled", Objects: 1, PolicyBytes: int64(len(r.c.Authority.CachedBucket(name).Policy))}
	if name == "unversioned" {
		status.Versioning = "off"
	}
	return admin.Bucket{Name: name, Created: time.UnixMilli(b.Created), Owner: r.c.Authority.UserName(b.Owner), OwnerID: b.Owner, Status: status}, nil
}

func (r bucketRows) AuthorizeCreation(action, _ string) error {
	if r.c.hidesPolicies.Load() {
		return oerr.Errorf("test", oerr.PermissionDenied, "no policy allows %s", action)
	}
	return nil
}

// bucketDoc is doc for statements that start with a user's name, with * or with !NAME,NAME for all others.
func bucketDoc(statements ...string) string {
	var list []string
	for _, s := range statements {
		who, rest, _ := strings.Cut(s, " ")
		principal := `"Principal":"*"`
		if names, others := strings.CutPrefix(who, "!"); others {
			principal = `"NotPrincipal":{"AWS":["arn:aws:iam:::user/` + strings.ReplaceAll(names, ",", `","arn:aws:iam:::user/`) + `"]}`
		} else if id, byID := strings.CutPrefix(who, "#"); byID {
			principal = `"Principal":{"CanonicalUser":"` + id + `"}`
		} else if who != "*" {
			principal = `"Principal":{"AWS":"arn:aws:iam:::user/` + who + `"}`
		}
		_, body, _ := strings.Cut(strings.TrimSuffix(doc(rest), "]}"), "[{")
		list = append(list, "{"+principal+","+body)
	}
	return `{"Version":"2012-10-17","Statement":[` + strings.Join(list, ",") + "]}"
}

func (c *target) bucketPolicy(bucket string, statements ...string) {
	c.t.Helper()
	must(c.t, c.Authority.SetBucketPolicy(c.t.Context(), bucket, bucketDoc(statements...)))
}

func (c *target) idOf(user string) string { return c.Source.View().Users[user].ID }

func grant(bucket string, write bool) iam.Change {
	return iam.Change{Grant: []admin.Grant{{Bucket: bucket, Write: write}}}
}

// importing requires which users are disabled afterwards, and which buckets are reported as skipped.
func (c *target) importing(b *Backup, disabled, buckets string, accept ...string) Report {
	c.t.Helper()
	report, err := ImportBackup(c.t.Context(), c.client, b, BackupOptions{AcceptBuckets: accept})
	must(c.t, err)
	users := c.Source.View().Users
	if got := strings.Join(filter(sortedKeys(users), func(name string) bool { return users[name].Disabled }), " "); got != disabled {
		c.t.Errorf("disabled: %q, want %q; %v", got, disabled, report.Notes)
	}
	var skipped []string
	for _, n := range report.Notes {
		if name, ok := strings.CutPrefix(n.Subject, "bucket "); ok && n.Skipped {
			skipped = append(skipped, strings.Trim(name, `"`))
		}
	}
	if got := strings.Join(slices.Compact(skipped), " "); got != buckets {
		c.t.Errorf("skipped buckets: %q, want %q; %v", got, buckets, report.Notes)
	}
	return report
}

// everyWayIn gives users rights for the bucket data in each way, and others rights that miss it.
func (c *target) everyWayIn() {
	c.AddBucket("data", iam.RootID)
	c.policy("wild", "Allow GetObject d*")
	c.policy("elsewhere", "Allow * data-2/*", "Allow * logs*", "Allow * ${aws:username}/*")
	c.group("team", grant("data", true))
	c.user("grant", grant("data", false))
	c.user("member", iam.Change{Join: []string{"team"}})
	c.user("wild", attach("wild"))
	c.AddRole("job", oidctest.New(c.t), attach("read-write"))
	c.user("other", iam.Change{Attach: []string{"elsewhere", "monitor", "own-buckets"}, Grant: []admin.Grant{{Bucket: "logs"}}})
}

const withAccess = "grant job member wild"

func TestUsersStayDisabledUntilTheirDenyIsInForce(t *testing.T) {
	from, to := twoSites(t)
	from.everyWayIn()
	from.user("chief", attach("admin"))
	from.bucketPolicy("data", "!chief Deny * data/a")
	b := from.backup()
	to.restore(b, "does not exist here yet")
	to.importing(b, withAccess, "data")
	to.AddBucket("data", iam.RootID)
	to.importing(b, withAccess, "data")
	to.bucketPolicy("data", "!chief Deny * data/b")
	to.importing(b, withAccess, "data")
	to.bucketPolicy("data", "!chief,wild Deny * data/a")
	printed := to.importing(b, "wild", "data").BucketPolicies

	to.user("replicator", iam.Change{})
	to.bucketPolicy("data", "!chief,replicator Deny * data/a")
	to.importing(b, "", "")
	must(t, to.Authority.SetBucketPolicy(t.Context(), printed[0].Bucket, printed[0].Document))
	if report := to.importing(b, "", ""); report.BucketPolicies != nil || report.Changes != 0 {
		t.Errorf("with the backup's policy: %v", report)
	}
	to.wantReadable(from.readable())

	from.bucketPolicy("data", "!chief Deny * data/a", "member Deny * data/b")
	to.importing(from.backup(), "member", "data")
}

func TestAPolicyWithoutADenyIsPrintedAndHoldsNobody(t *testing.T) {
	from, to := twoSites(t)
	from.everyWayIn()
	from.bucketPolicy("data", "other Allow GetObject data/a")
	if report := to.importing(from.backup(), "", ""); len(report.BucketPolicies) != 1 {
		t.Errorf("the policies are %v", report.BucketPolicies)
	}
	to.AddBucket("data", iam.RootID)
	to.importing(from.backup(), "", "data")
	to.bucketPolicy("data", "other Deny GetObject data/b")
	to.importing(from.backup(), "", "data")
	to.bucketPolicy("data", "other Deny GetObject data/b", "other Allow GetObject data/a")
	to.importing(from.backup(), "", "")
}

func TestAnAcceptedBucketHoldsNobodyUntilItChanges(t *testing.T) {
	from, to := twoSites(t)
	from.everyWayIn()
	from.bucketPolicy("data", "#"+from.idOf("wild")+" Deny * data/a")
	_, err := ImportBackup(t.Context(), to.client, from.backup(), BackupOptions{AcceptBuckets: []string{"dta"}})
	if !strings.Contains(fmt.Sprint(err), `has a bucket "dta"`) {
		t.Errorf("a misspelt bucket: %v", err)
	}
	to.importing(from.backup(), "", "", "d*")
	to.importing(from.backup(), "", "")
	to.AddBucket("data", iam.RootID)
	to.importing(from.backup(), "wild", "data")
	to.bucketPolicy("data", "#"+to.idOf("wild")+" Deny * data/a")
	to.importing(from.backup(), "", "")

	from.bucketPolicy("data", "wild Deny * data/b")
	to.importing(from.backup(), "", "", "data")
	from.bucketPolicy("data", "wild Deny * data/c")
	to.importing(from.backup(), "wild", "data")
}

func TestABucketHereGivesImportedUsersNothingNew(t *testing.T) {
	owned := func(c *target, change iam.Change) {
		c.user("local", change)
		c.AddBucket("data", c.idOf("local"))
	}
	granted := func(c *target, write bool) {
		c.AddBucket("data", iam.RootID)
		c.group("locals", grant("data", write))
	}
	for name, c := range map[string]struct {
		prepare          func(*target)
		disabled, bucket string
	}{
		"root's":             {func(c *target) { c.AddBucket("data", iam.RootID) }, "", ""},
		"an administrator's": {func(c *target) { owned(c, attach("admin")) }, "", ""},
		"a user's":           {func(c *target) { owned(c, attach("own-buckets")) }, withAccess, "data"},
		"a removed user's":   {func(c *target) { c.AddBucket("data", strings.Repeat("e", 64)) }, withAccess, "data"},
		"with a writer":      {func(c *target) { granted(c, true) }, withAccess, "data"},
		"with a reader":      {func(c *target) { granted(c, false) }, "", ""},
		"unversioned":        {func(c *target) { c.AddBucket("unversioned", iam.RootID) }, "job", "unversioned"},
		"public": {func(c *target) {
			c.AddBucket("data", iam.RootID)
			c.bucketPolicy("data", "* Allow GetObject data/*")
		}, "", ""},
		"for a former user": {func(c *target) {
			c.AddBucket("data", iam.RootID)
			c.user("other", iam.Change{})
			c.bucketPolicy("data", "other Allow * data/*")
			must(c.t, c.Authority.DeleteUser(c.t.Context(), "other"))
		}, "other", "data"},
		"with an unreadable policy": {func(c *target) {
			c.AddBucket("data", iam.RootID)
			c.bucketPolicy("data", "* Deny * data/a")
			c.hidesPolicies.Store(true)
		}, "grant job member other wild", "data"},
	} {
		t.Run(name, func(t *testing.T) {
			from, to := twoSites(t)
			from.everyWayIn()
			c.prepare(to)
			to.importing(from.backup(), c.disabled, c.bucket)
			to.importing(from.backup(), c.disabled, c.bucket)
			to.importing(from.backup(), "", "", "*")
		})
	}
}

func TestTheSamePolicyHoldsAUserIfItDependsOnTheOwner(t *testing.T) {
	from, to := twoSites(t)
	from.user("ann", attach("read-write"))
	from.AddBucket("data", from.idOf("ann"))
	to.AddBucket("data", iam.RootID)
	for _, c := range []*target{from, to} {
		c.bucketPolicy("data", `* Deny GetObject data/a "StringEquals":{"objstore:BucketOwner":"${aws:userid}"}`)
	}
	to.importing(from.backup(), "ann", "data")
}

func TestANewBucketHereStopsOnlyTheUsersWhoseRightsChange(t *testing.T) {
	from, to := twoSites(t)
	from.everyWayIn()
	to.restore(from.backup())
	to.user("local", attach("own-buckets"))
	to.AddBucket("data", to.idOf("local"))
	to.restore(from.backup(), "can already do more")
	to.importing(from.backup(), "", "")
	from.update("grant", grant("data", true))
	to.importing(from.backup(), "grant", "data")
}

func TestWhatWasRemovedHereDoesNotReturnFromTheOtherSite(t *testing.T) {
	main, dr := twoSites(t)
	main.populate(oidctest.New(t))
	dr.restore(main.backup())
	dr.user("local", attach("one"))
	ctx := t.Context()
	must(t, errors.Join(main.Authority.DeleteRole(ctx, "old"), main.Authority.DeleteUser(ctx, "ann"), main.Authority.DeleteUser(ctx, "bob"),
		main.Authority.DeleteGroup(ctx, "team"), main.Authority.DeletePolicy(ctx, "two")))
	want := main.readable()
	want["local:hunter-1"] = "cd"
	main.restore(dr.backup(), "from this one, so they are left out")
	main.wantReadable(want)
	if v := main.Source.View(); v.Users["ann"] != nil || v.UserGroups["team"] != nil || v.Policies["two"] != nil || v.Roles["old"] != nil {
		t.Error("a removed user, group, policy or role is back")
	}
	if report := main.importing(dr.backup(), "dan", ""); slices.ContainsFunc(report.Notes, func(n Note) bool { return n.Skipped }) {
		t.Errorf("something was skipped: %v", report.Notes)
	}
}

func TestARevocationOfThisClustersOwnUsersAtTheOtherSiteIsReported(t *testing.T) {
	dr, main := twoSites(t)
	names := []string{"disabled", "removed", "leaked", "untouched"}
	for _, name := range names {
		dr.user(name, attach())
	}
	main.restore(dr.backup())
	skipped := func() (notes string) {
		report, err := ImportBackup(t.Context(), dr.client, main.backup(), BackupOptions{})
		must(t, err)
		for _, n := range report.Notes {
			if n.Skipped {
				notes += n.Text + "\n"
			}
		}
		return notes
	}
	ctx := t.Context()
	main.update("disabled", admin.AccessChange{Disabled: new(true)})
	must(t, errors.Join(main.Authority.DeleteUser(ctx, "removed"), main.Authority.SetKeyDisabled(ctx, "leaked", true)))
	notes := skipped()
	for _, command := range []string{"user disable disabled", "key disable removed", "key disable leaked"} {
		if !strings.Contains(notes, command) || strings.Count(notes, "\n") != 3 {
			t.Errorf("want %q among three notes:\n%s", command, notes)
		}
	}
	dr.update("disabled", admin.AccessChange{Disabled: new(true)})
	must(t, errors.Join(dr.Authority.SetKeyDisabled(ctx, "removed", true), dr.Authority.SetKeyDisabled(ctx, "leaked", true)))
	if notes := skipped(); notes != "" {
		t.Errorf("after the same revocations here:\n%s", notes)
	}
}
