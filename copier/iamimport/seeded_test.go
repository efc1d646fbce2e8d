package iamimport

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"objstore/iam"
	"objstore/iam/policy"
	"objstore/internal/oerr"
)

var (
	seededUsers   = []string{"ann", "bob", "cat", "dan"}
	seededBuckets = []string{"ann", "data", "data-2", "logs"}
)

// dice draws the identities and buckets of a cluster.
type dice struct{ *rand.Rand }

func (d dice) pick(from ...string) string { return from[d.IntN(len(from))] }

func (d dice) condition() string {
	return d.pick("", "", "", "", ` "Bool":{"aws:SecureTransport":"false"}`, ` "StringNotEquals":{"aws:username":"bob"}`,
		` "StringEquals":{"objstore:BucketOwner":"${aws:userid}"}`, ` "StringNotEquals":{"objstore:BucketOwner":"${aws:userid}"}`,
		` "StringEquals":{"objstore:BucketOwner":"`+iam.RootID+`"}`)
}

func (d dice) statement(resources ...string) string {
	return d.pick("Allow", "Allow", "Deny") + " " + d.pick("*", "GetObject", "Put*", "!GetObject") + " " + d.pick(resources...) + d.condition()
}

func (d dice) rights() (c iam.Change) {
	for range d.IntN(3) {
		c.Attach = append(c.Attach, d.pick("p0", "p1", "p2", "p0", "p1", "read-only", "read-write", "own-buckets"))
	}
	c.Attach = sortedSet(c.Attach)
	if d.IntN(2) == 0 {
		c.Grant = grant(d.pick(seededBuckets...), d.IntN(2) == 0).Grant
	}
	return c
}

func (d dice) identities(c *target) {
	for i := range 3 {
		resources := []string{"*", "data*", "data/*", "data/a", "*/b", "d?ta/*", "!logs/*", "${aws:username}/*", "logs/${aws:username}"}
		c.policy(fmt.Sprint("p", i), d.statement(resources...), d.statement(resources...))
	}
	c.group("team", d.rights())
	for _, name := range seededUsers {
		change := d.rights()
		if d.IntN(3) == 0 {
			change.Join = []string{"team"}
		}
		c.user(name, change)
	}
}

// bucketPolicy tries to set a policy. A cluster refuses one with a Deny for a user that it lacks.
func (d dice) bucketPolicy(c *target, bucket string) {
	var statements []string
	for range 1 + d.IntN(2) {
		who, s := d.pick(seededUsers...), d.statement(bucket+"/*", bucket+"/a", "!"+bucket+"/b")
		switch n := d.IntN(6); {
		case n == 0 && strings.HasPrefix(s, "Deny"):
			who = "!" + who
		case n == 1:
			who = "*"
		case n == 2 && c.Source.View().Users[who] != nil:
			who = "#" + c.idOf(who)
		}
		statements = append(statements, who+" "+s)
	}
	if err := c.Authority.SetBucketPolicy(c.t.Context(), bucket, bucketDoc(statements...)); !oerr.Is(err, oerr.InvalidArgument) {
		must(c.t, err)
	}
}

// transport is the context of a request with or without TLS.
type transport string

func (t transport) Values(key string) ([]string, error) {
	if key == policy.KeySecureTransport {
		return []string{string(t)}, nil
	}
	return nil, nil
}

// allowed returns the requests that the cluster's Authority allows a user, by bucket. "" is anonymous.
func (c *target) allowed(user string) map[string][]string {
	result := map[string][]string{}
	var who *iam.Identity
	if user != "" {
		var err error
		if who, err = c.Authority.Identify(c.t.Context(), user, ""); err != nil {
			return result
		}
	}
	for _, bucket := range seededBuckets {
		for _, action := range []string{"s3:GetObject", "s3:PutObject", "s3:DeleteObjectVersion"} {
			for _, key := range []string{"a", "b", "bob"} {
				for _, secure := range []transport{"true", "false"} {
					req := iam.Request{Action: action, Bucket: bucket, Key: key, Context: secure, Optional: true}
					if c.Authority.Authorize(c.t.Context(), who, &req) == nil {
						result[bucket] = append(result[bucket], fmt.Sprint(action, " ", key, " ", secure))
					}
				}
			}
		}
	}
	return result
}

// requireNoWider compares the decisions of the two clusters, and returns how many users work here.
// In a local bucket, a user may do only what anybody may.
func (c *target) requireNoWider(from *target, local map[string]bool) (working int) {
	c.t.Helper()
	public := c.allowed("")
	for _, user := range seededUsers {
		here, there := c.allowed(user), from.allowed(user)
		working += min(1, len(here))
		maps.DeleteFunc(there, func(bucket string, _ []string) bool { return local[bucket] })
		for bucket := range here {
			if gained := without(here[bucket], slices.Concat(there[bucket], public[bucket])); len(gained) > 0 {
				c.t.Fatalf("in %s, %s has gained %q\nthere: %v\nhere: %v", bucket, user, gained,
					from.Authority.CachedBucket(bucket), c.Authority.CachedBucket(bucket))
			}
		}
	}
	return working
}

func TestASeededImportNeverWidensRightsAndCompletesOnceThePoliciesAreSet(t *testing.T) {
	const seeds = 100
	working := 0
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			d, local := dice{rand.New(rand.NewPCG(seed, 0))}, map[string]bool{}
			from, to := twoSites(t)
			d.identities(from)
			to.user("local", attach("own-buckets"))
			for _, bucket := range seededBuckets {
				from.AddBucket(bucket, d.pick(iam.RootID, iam.RootID, from.idOf(d.pick(seededUsers...))))
				if d.IntN(3) == 0 {
					d.bucketPolicy(from, bucket)
				}
				switch d.IntN(12) {
				case 0:
					local[bucket] = true
					to.AddBucket(bucket, to.idOf("local"))
				case 1:
					to.AddBucket(bucket, iam.RootID)
					d.bucketPolicy(to, bucket)
				case 2, 3, 4, 5, 6, 7:
					to.AddBucket(bucket, iam.RootID)
				}
			}
			report, err := ImportBackup(t.Context(), to.client, from.backup(), BackupOptions{})
			must(t, err)
			for _, bucket := range seededBuckets { // the others are created later
				if to.Authority.CachedBucket(bucket) == nil {
					to.AddBucket(bucket, iam.RootID)
				}
			}
			working += to.requireNoWider(from, local)
			to.complete(from, report)
		})
	}
	if working < seeds {
		t.Errorf("only %d users worked after the first import", working)
	}
}

// complete does what a report asks for: it creates each bucket anew, with the printed policy and
// the original's owner. After another import, each user must have exactly its original rights.
func (c *target) complete(from *target, report Report) {
	ids := []string{iam.RootID, iam.RootID}
	for _, user := range seededUsers {
		if c.Source.View().Users[user] == nil {
			c.t.Fatalf("%s is missing: %v", user, report.Notes)
		}
		ids = append(ids, from.idOf(user), c.idOf(user))
	}
	translate := strings.NewReplacer(ids...).Replace
	documents := map[string]string{}
	for _, p := range report.BucketPolicies {
		documents[p.Bucket] = p.Document
	}
	for _, bucket := range seededBuckets {
		original := from.Authority.CachedBucket(bucket)
		if original.Policy == c.Authority.CachedBucket(bucket).Policy {
			documents[bucket] = original.Policy
		}
		c.RemoveBucket(bucket)
		c.AddBucket(bucket, translate(original.Owner))
		must(c.t, c.Authority.SetBucketPolicy(c.t.Context(), bucket, translate(documents[bucket])))
	}
	c.importing(from.backup(), "", "")
	for _, user := range seededUsers {
		if here, there := c.allowed(user), from.allowed(user); !maps.EqualFunc(here, there, slices.Equal) {
			c.t.Errorf("%s may do %v\nwant %v", user, here, there)
		}
	}
}
