package iam_test

import (
	"strings"
	"testing"

	"objstore/iam"
	"objstore/iam/iamtest"
	"objstore/iam/oidc/oidctest"
	"objstore/internal/oerr"
)

func sessionOf(t *testing.T, c *iamtest.Cluster, who *iam.Identity, req iam.SessionRequest) *iam.Identity {
	t.Helper()
	s, err := c.Authority.NewSession(t.Context(), who, &req)
	must(t, err)
	return c.Identify(s.AccessKey, string(s.Token))
}

func TestAGrantReadsNoVersionsWhereThePlainActionIsDenied(t *testing.T) {
	c := iamtest.New(t, iamtest.Options{})
	grant := []iam.Grant{{Bucket: "data"}}
	owner := c.AddUser("owner", iam.Change{Attach: []string{"own-buckets"}, Grant: grant})
	c.AddBucket("data", owner.ID)
	must(t, c.Authority.PutPolicy(t.Context(), "written", document(`"Effect":"Allow","Action":["s3:Get*","s3:List*"],"Resource":"*"`)))
	stopped := []*iam.Identity{
		c.AddUser("granted", iam.Change{Grant: grant}),
		c.AddUser("reader", iam.Change{Attach: []string{"read-only"}}),
		c.AddUser("writer", iam.Change{Attach: []string{"read-write"}}),
		sessionOf(t, c, c.Root(), iam.SessionRequest{PolicyNames: []string{"read-only"}}),
	}
	unchanged := []*iam.Identity{c.Root(), owner}
	for _, name := range []string{"admin", "s3-admin", "written"} {
		unchanged = append(unchanged, c.AddUser("with-"+name, iam.Change{Attach: []string{"read-only", name}, Grant: grant}))
	}
	for plain, versioned := range map[string]string{
		"s3:GetObject":           "s3:GetObjectVersion data/k",
		"s3:GetObjectAttributes": "s3:GetObjectVersionAttributes data/k",
		"s3:GetObjectTagging":    "s3:GetObjectVersionTagging data/k",
		"s3:GetObjectAcl":        "s3:GetObjectVersionAcl data/k",
		"s3:ListBucket":          "s3:ListBucketVersions data",
	} {
		must(t, c.Authority.SetBucketPolicy(t.Context(), "data", onData("Deny", plain)))
		for _, who := range stopped {
			expect(t, c, who, "!"+versioned)
		}
		for _, who := range unchanged {
			expect(t, c, who, versioned)
		}
		must(t, c.Authority.SetBucketPolicy(t.Context(), "data", onData("Deny", "s3:PutObject")))
		for _, who := range stopped {
			expect(t, c, who, versioned)
		}
		denying := document(`"Effect":"Allow","Action":"s3:*","Resource":"*"`, `"Effect":"Deny","Action":"`+plain+`","Resource":"*"`)
		expect(t, c, sessionOf(t, c, stopped[0], iam.SessionRequest{Policy: denying}), "!"+versioned)
	}
}

func TestAnAccessKeyCannotNameAnExistingRole(t *testing.T) {
	c := iamtest.New(t, iamtest.Options{})
	c.AddRole("reader", oidctest.New(t), iam.Change{})
	_, err := c.Authority.NewSession(t.Context(), c.Root(), &iam.SessionRequest{Role: " Reader"})
	wantKind(t, err, oerr.PermissionDenied)
	sessionOf(t, c, c.Root(), iam.SessionRequest{Role: "any"})
	must(t, c.Authority.DeleteRole(t.Context(), "reader"))
	sessionOf(t, c, c.Root(), iam.SessionRequest{Role: "reader"})
}

func TestANewUserInheritsNoRightsFromABucketPolicy(t *testing.T) {
	const read = `"Action":"s3:GetObject","Resource":"arn:aws:s3:::data/*",`
	const allow, deny, everyone = `"Effect":"Allow",` + read, `"Effect":"Deny",` + read, `"Principal":"*","Condition":`
	const bob = `{"AWS":["arn:aws:iam:::root","arn:aws:iam::1:user/Bob"]}`
	for statement, refused := range map[string]bool{
		allow + `"Principal":` + bob:                                                      true,
		allow + `"Principal":{"AWS":"arn:aws:iam:::user/\u0062ob"}`:                       true,
		deny + `"NotPrincipal":` + bob:                                                    true,
		allow + everyone + `{"StringEquals":{"aws:username":"bob"}}`:                      true,
		deny + everyone + `{"ArnNotLike":{"aws:PrincipalArn":"arn:aws:iam::*:user/bob"}}`: true,
		deny + `"Principal":` + bob:                                                       false,
		allow + `"Principal":{"AWS":"arn:aws:iam:::user/bobby"}`:                          false,
		allow + everyone + `{"StringNotEquals":{"aws:username":"bob"}}`:                   false,
		allow + everyone + `{"StringEquals":{"aws:UserAgent":"bob"}}`:                     false,
	} {
		c := withBucket(t, iamtest.Options{})
		check := func(accept ...string) error { return c.Authority.CheckNewUser(t.Context(), "BOB ", accept) }
		c.AddUser("bob", iam.Change{})
		must(t, c.Authority.SetBucketPolicy(t.Context(), "data", document(statement)))
		must(t, c.Authority.DeleteUser(t.Context(), "bob"))
		for _, err := range []error{check(), check("other")} {
			if refused != (err != nil) || (refused && !strings.Contains(err.Error(), "--accept-bucket data")) {
				t.Errorf("%s: got %v", statement, err)
			}
		}
		must(t, check("other", "da*"))
		must(t, c.Authority.SetBucketPolicy(t.Context(), "data", onData("Deny", "s3:PutObject")))
		must(t, check())
	}
}
