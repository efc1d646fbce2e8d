package iamimport

import (
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/iam"
	"objstore/iam/oidc/oidctest"
	"objstore/internal/backup"
)

func attach(policies ...string) iam.Change { return iam.Change{Attach: policies} }

func (c *target) policy(name string, statements ...string) {
	must(c.t, c.Authority.PutPolicy(c.t.Context(), name, doc(statements...)))
}

func (c *target) group(name string, change iam.Change) {
	must(c.t, errorOf(c.Authority.CreateGroup(c.t.Context(), name, change)))
}

// user creates a user whose access key is its name.
func (c *target) user(name string, change iam.Change) {
	_, _, err := c.Authority.CreateUser(c.t.Context(), name, change, iam.KeyRequest{AccessKey: name, Secret: "hunter-1"})
	must(c.t, err)
}

func (c *target) update(name string, change iam.Change) {
	must(c.t, errorOf(c.Authority.UpdateUser(c.t.Context(), name, change)))
}

func (c *target) key(user, accessKey string, expires time.Time) {
	must(c.t, errorOf(c.Authority.CreateKey(c.t.Context(), user, iam.KeyRequest{AccessKey: accessKey, Secret: "hunter-2", Expires: expires})))
}

func (c *target) provider(name string, issuer *oidctest.Issuer) {
	req := iam.ProviderRequest{Issuer: issuer.URL, Audiences: []string{oidctest.Audience}, Keys: issuer.Keys()}
	must(c.t, errorOf(c.Authority.PutProvider(c.t.Context(), name, req)))
}

func (c *target) role(name, provider, user string) {
	must(c.t, errorOf(c.Authority.PutRole(c.t.Context(), name, iam.RoleRequest{Provider: provider, User: user, Subjects: []string{"pod*"}})))
}

func (c *target) backup() *Backup {
	return &Backup{c.Source.View(), backup.Keys{Seal: c.SealKey}, time.Now()}
}

// restore imports a backup, and requires some notes. A dry run must have reported the same, and a
// repeat must change nothing.
func (c *target) restore(b *Backup, notes ...string) {
	c.t.Helper()
	allowed := c.writes.Swap(0)
	dry, err := ImportBackup(c.t.Context(), c.client, b, BackupOptions{DryRun: true})
	must(c.t, err)
	c.writes.Store(allowed)
	report, err := ImportBackup(c.t.Context(), c.client, b, BackupOptions{})
	must(c.t, err)
	text := fmt.Sprint(report)
	if text != fmt.Sprint(dry) || strings.Contains(text, "hunter") {
		c.t.Errorf("dry run: %v\nimport: %v", dry, report)
	}
	for _, note := range notes {
		if !strings.Contains(text, note) {
			c.t.Errorf("no note says %q: %v", note, report.Notes)
		}
	}
	c.writes.Store(0)
	must(c.t, errorOf(ImportBackup(c.t.Context(), c.client, b, BackupOptions{})))
	c.writes.Store(allowed)
}

// access adds to readable what each token can read through each role, and the limits of those who have any access.
func (c *target) access(tokens ...string) map[string]string {
	result, v := c.readable(), c.Source.View()
	for key := range result {
		id, _, _ := strings.Cut(key, ":")
		u := v.Users[v.Keys[id].User]
		result[key] += fmt.Sprint(v.Keys[id].Expires, u.Limits, u.RDMANetworks, u.Grants)
	}
	for role := range v.Roles {
		for i, token := range tokens {
			who, _, err := c.Authority.IdentifyWeb(c.t.Context(), role, token)
			for object := range strings.SplitSeq("abcd", "") {
				req := iam.Request{Action: "s3:GetObject", Bucket: "data", Key: object}
				if err == nil && c.Authority.Authorize(c.t.Context(), who, &req) == nil {
					result[fmt.Sprint(role, i)] += object
				}
			}
		}
	}
	return result
}

func twoSites(t *testing.T) (from, to *target) {
	return newTarget(t), newTarget(t)
}

func (c *target) populate(issuer *oidctest.Issuer) {
	c.policy("one", "Allow * *", "Deny * data/a", "Deny * data/b")
	c.policy("two", "Deny * data/c")
	c.group("team", attach("one", "two"))
	c.user("ann", attach("one", "two"))
	c.user("bob", iam.Change{Join: []string{"team"}, Grant: []admin.Grant{{Bucket: "logs", Write: true}, {Bucket: "old"}},
		RDMANetworks: &[]netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")}, Limits: admin.LimitsChange{MaxBuckets: new(int64(3))}})
	c.user("cat", attach("admin"))
	c.user("dan", iam.Change{Attach: []string{"admin"}, Disabled: new(true)})
	c.user("eve", attach("read-only"))
	for _, key := range []string{"a-disabled", "gone", "leaked"} {
		c.key("ann", key, time.Now().Add(time.Hour))
	}
	must(c.t, c.Authority.SetKeyDisabled(c.t.Context(), "a-disabled", true))
	c.AddRole("job", issuer, attach("one"))
	c.role("old", "job", "ann")
}

//test:race-soak
func TestAnInterruptedImportOfABackupGivesOldRightsNewOnesOrNone(t *testing.T) {
	from, ctx := newTarget(t), t.Context()
	issuer, next := oidctest.New(t), oidctest.New(t)
	tokens := []string{issuer.Token("pod-1", nil), next.Token("pod-1", nil)}
	from.populate(issuer)
	monday, first := from.backup(), from.access(tokens...)

	from.policy("one", "Allow * *")
	from.policy("two", "Deny * data/a", "Deny * data/d")
	from.update("bob", iam.Change{Grant: []admin.Grant{{Bucket: "logs"}}, Revoke: []string{"old"},
		RDMANetworks: &[]netip.Prefix{}, Limits: admin.LimitsChange{BucketQuota: new(int64(1 << 30))}})
	from.update("cat", iam.Change{Detach: []string{"admin"}})
	must(t, from.Authority.DeleteUser(ctx, "eve"))
	must(t, from.Authority.DeleteKey(ctx, "gone"))
	must(t, from.Authority.SetKeyDisabled(ctx, "leaked", true))
	must(t, from.Authority.DeleteKey(ctx, "ann"))
	from.key("ann", "ann", time.Now().Add(time.Hour))
	must(t, from.Authority.DeleteRole(ctx, "old"))
	from.provider("job", next)
	tuesday, second := from.backup(), from.access(tokens...)
	if len(first) != 8 || len(second) != 3 {
		t.Fatalf("the source allows %v, and then %v", first, second)
	}

	for writes, stopped := int64(0), true; stopped; writes++ {
		c := newTarget(t)
		stopped = false
		step := func(b *Backup, old, want map[string]string) {
			c.writes.Store(writes)
			_, err := ImportBackup(ctx, c.client, b, BackupOptions{})
			if (err != nil) != (c.writes.Swap(1<<30) < 0) {
				t.Fatalf("after %d writes: %v", writes, err)
			}
			stopped = stopped || err != nil
			for key, got := range c.access(tokens...) {
				if got != old[key] && got != want[key] {
					t.Fatalf("after %d writes, %s has %s", writes, key, got)
				}
			}
			c.restore(b)
			if got := c.access(tokens...); !maps.Equal(got, want) || !c.Source.View().Keys["a-disabled"].Disabled {
				t.Fatalf("after %d writes and a repeat: %v\nwant %v", writes, got, want)
			}
		}
		step(monday, nil, first)
		step(tuesday, first, second)
	}
}

func TestAClashingNameIsSkippedWithAllThatDependsOnIt(t *testing.T) {
	issuer, other := oidctest.New(t), oidctest.New(t)
	tokens := []string{issuer.Token("pod-1", nil), other.Token("pod-1", nil)}
	from := newTarget(t)
	from.populate(issuer)
	from.key("root", "second-root", time.Time{})
	const annsKeys = "ann:hunter-1 gone:hunter-2 leaked:hunter-2"
	for name, c := range map[string]struct {
		prepare    func(*target)
		lost, note string
	}{
		"policy":         {func(c *target) { c.policy("TWO", "Allow * *") }, annsKeys + " bob:hunter-1 old0", `"team" it needs policy "TWO"`},
		"group":          {func(c *target) { c.group("Team", attach("admin")) }, "bob:hunter-1", `"bob" it needs group "team"`},
		"user":           {func(c *target) { c.user("Ann", attach("admin")) }, annsKeys + " old0", `"old" it needs user "ann"`},
		"key":            {func(c *target) { c.key("root", "gone", time.Time{}) }, "gone:hunter-2", `belongs to user "root"`},
		"provider":       {func(c *target) { c.provider("Job", other) }, "job0 old0", `it needs provider "Job"`},
		"role":           {func(c *target) { c.AddRole("old", other, attach("admin")) }, "old0", "another role"},
		"equal policy":   {prepare: func(c *target) { c.policy("TWO", "Deny * data/c  ") }},
		"equal provider": {prepare: func(c *target) { c.provider("Job", issuer) }},
	} {
		t.Run(name, func(t *testing.T) {
			to := newTarget(t)
			c.prepare(to)
			before, want := to.Source.View(), from.access(tokens...)
			for key := range strings.FieldsSeq(c.lost) {
				delete(want, key)
			}
			maps.Copy(want, to.access(tokens...))
			to.restore(from.backup(), c.note)
			if got := to.access(tokens...); !maps.Equal(got, want) {
				t.Errorf("access: %v\nwant    %v", got, want)
			}
			if !reflect.DeepEqual(to.Source.View().KeysOf(""), before.KeysOf("")) {
				t.Error("root's keys have changed")
			}
		})
	}
}

func TestARepeatedImportOfABackupKeepsWhatAnOperatorDid(t *testing.T) {
	from, to := twoSites(t)
	from.populate(oidctest.New(t))
	from.group("guests", iam.Change{})
	to.restore(from.backup())
	to.update("cat", iam.Change{Disabled: new(true)})
	must(t, to.Authority.SetKeyDisabled(t.Context(), "leaked", true))
	to.update("eve", attach("two"))
	to.key("eve", "added", time.Time{})
	to.update("bob", iam.Change{Grant: []admin.Grant{{Bucket: "logs"}}, RDMANetworks: &[]netip.Prefix{}})
	to.policy("one", "Allow * *")
	must(t, errorOf(to.Authority.UpdateGroup(t.Context(), "guests", attach("admin"))))
	to.provider("job", oidctest.New(t))
	want := to.access()

	from.user("fay", iam.Change{Join: []string{"team"}})
	from.user("gus", iam.Change{Join: []string{"guests"}})
	from.role("new", "job", "eve")
	to.restore(from.backup(), `"fay" it would get group "team"`, `"gus" it would get`, `"new" it needs provider "job", which was changed`)
	if got := to.access(); !maps.Equal(got, want) {
		t.Errorf("access: %v\nwant    %v", got, want)
	}

	from.policy("one", "Allow * data/d")
	to.restore(from.backup(), `"bob" its rights here are outdated`)
	to.wantReadable(map[string]string{"eve:hunter-1": "abd", "added:hunter-2": "abd"})

	must(t, from.Authority.DeleteUser(t.Context(), "eve"))
	from.user("eve", attach("admin"))
	to.restore(from.backup(), `"eve" another user`)
	to.wantReadable(nil)
}

func TestAPolicyThatNamesAUserIDNeedsAReplacement(t *testing.T) {
	from, to := twoSites(t)
	from.policy("mine", `Allow * data/a "StringEquals":{"aws:userid":"${aws:userid}"}`)
	from.user("ann", attach("mine"))
	from.user("bob", iam.Change{})
	from.policy("others", `Allow * * "StringNotEquals":{"AWS:UserId":["`+from.Source.View().Users["bob"].ID+`"]}`)
	from.update("bob", attach("others"))
	to.restore(from.backup(), "names a user's ID")
	to.wantReadable(from.readable())

	use := BackupOptions{UsePolicies: []string{"others"}}
	if _, err := ImportBackup(t.Context(), to.client, from.backup(), use); err == nil {
		t.Error("a policy that is not here stands in")
	}
	to.policy("others", "Allow * data/b")
	must(t, errorOf(ImportBackup(t.Context(), to.client, from.backup(), use)))
	to.restore(from.backup())
	to.wantReadable(map[string]string{"ann:hunter-1": "a", "bob:hunter-1": "b"})
}

func TestFullListsOfPoliciesSurviveAFailoverAndAFailback(t *testing.T) {
	from, to := twoSites(t)
	names := strings.Split(repeat(cluster.MaxAttached-1, "p#"), ",")
	for _, name := range names {
		from.policy(name, "Allow * *")
	}
	from.policy("y", "Deny * data/a")
	from.policy("z", "Deny * data/b")
	from.group("team", attach(append(names, "y")...))
	from.user("ann", iam.Change{Attach: append(names, "z"), Join: []string{"team"}})
	from.user("dan", iam.Change{Attach: append(names, "z"), Disabled: new(true)})
	to.restore(from.backup(), "holds the rest")
	to.wantReadable(map[string]string{"ann:hunter-1": "cd"})
	rebuilt := newTarget(t)
	rebuilt.restore(to.backup())
	rebuilt.wantReadable(from.readable())
}

func TestKeysOfABackupThatCannotBeCreatedAreLeftOut(t *testing.T) {
	from, to := newTarget(t), newTarget(t)
	from.user("ann", attach("admin"))
	for _, key := range []*cluster.NewKey{{AccessKey: "expired", Sealed: "x", Expires: 1}, {AccessKey: "unreadable", Sealed: "x"}} {
		from.Exec(&cluster.Command{Op: cluster.OpCreateKey, IAM: &cluster.IAMChange{Name: "ann", Key: key}})
	}
	b := from.backup()
	b.keys = backup.Keys{Seal: pki.NewSealKey(), PreviousSeal: from.SealKey} // as during a rotation
	to.restore(b, "has expired", "do not open its secret")
	to.wantReadable(map[string]string{"ann:hunter-1": "abcd"})
}

func TestAnImportThatWouldUndoRevocationsIsRefused(t *testing.T) {
	from, to := twoSites(t)
	from.user("ann", attach("admin"))
	old := from.backup()
	old.time = old.time.Add(-time.Hour)
	from.update("ann", iam.Change{Disabled: new(true)})
	to.restore(from.backup())
	refused := func(c *target, b *Backup, text string) {
		t.Helper()
		before := c.Source.View().Index
		_, err := ImportBackup(t.Context(), c.client, b, BackupOptions{})
		if !strings.Contains(fmt.Sprint(err), text) || c.Source.View().Index != before {
			t.Errorf("got %v, want %q and no change", err, text)
		}
	}
	refused(to, old, "a newer backup")
	refused(from, old, "from this cluster")
	must(t, to.Authority.DeletePolicy(t.Context(), backupMarkerPrefix+digest(old.view.ClusterID.String())+"-keys-1"))
	refused(to, from.backup(), "is gone")
}

// A later release must recognize what this one has imported.
func TestTheWordingOfFactsIsStable(t *testing.T) {
	one := []string{"x"}
	facts := append(rights{one, one, one, []admin.Grant{{Bucket: "b"}, {Bucket: "c", Write: true}}}.facts("h"),
		seen(policyFact("p", "{}")), keyOrigin(admin.Key{AccessKey: "k", User: "u"}),
		providerFact("p", admin.ProviderRequest{Issuer: "i", Audiences: one}),
		roleFact("r", admin.RoleRequest{User: "u", Subjects: one, Claims: []admin.Claim{{Name: "n"}}}))
	if got := digest(fmt.Sprint(facts, new(limits).facts("h"))); got != "d76ef0324b24" {
		t.Errorf("the digest is %s", got)
	}
}

func FuzzPortablePolicy(f *testing.F) {
	f.Add(doc(`Allow * * "StringLike":{"aws:userid":["ab*"]}`))
	f.Add("\uFEFF" + doc("Deny * data/a"))
	f.Fuzz(func(t *testing.T, document string) {
		if checkPortable(document) == nil && !sameJSON(document, document+"\n") {
			t.Error("a valid policy could not be searched for IDs")
		}
	})
}
