package compat

import (
	"fmt"
	"slices"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/admin"
	"objstore/internal/test/must"
)

// allowGet returns a policy that allows reading keys of historyBucket. principal is empty, or a JSON member and a comma.
func allowGet(principal, keys string) string {
	return fmt.Sprintf(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow",%s"Action":"s3:GetObject","Resource":"arn:aws:s3:::%s/%s"}]}`,
		principal, historyBucket, keys)
}

// writeIdentities creates the user ann, who has a grant of her own and a policy through her group, and the disabled user bob.
func (f *level2) writeIdentities(t *testing.T, via *node) {
	ctx, api := t.Context(), via.admin
	must.Succeed(t, api.PutPolicy(ctx, "read-old", []byte(allowGet("", "old/*"))))
	_, err := api.CreateGroup(ctx, "readers", admin.AccessChange{Attach: []string{"read-old"}})
	must.Succeed(t, err)
	rights := admin.AccessChange{Join: []string{"readers"}, Grant: []admin.Grant{{Bucket: lockedBucket}}}
	for _, name := range []string{"ann", "bob"} {
		user, err := api.CreateUser(ctx, name, admin.UserRequest{AccessChange: rights, Key: admin.KeyRequest{Expires: farFuture()}})
		must.Succeed(t, err)
		f.Keys[name] = user.Key
	}
	_, err = api.UpdateUser(ctx, "bob", admin.AccessChange{Disabled: new(true)})
	must.Succeed(t, err)
	for _, purpose := range []string{"disabled", "deleted"} {
		f.Keys[purpose], err = api.CreateKey(ctx, "ann", admin.KeyRequest{})
		must.Succeed(t, err)
	}
	must.Succeed(t, api.SetKeyDisabled(ctx, f.Keys["disabled"].AccessKey, true))
	must.Succeed(t, api.DeleteKey(ctx, f.Keys["deleted"].AccessKey))
	f.Identities = storedIdentities(t, via)
}

// storedIdentities leaves out the built-in policies and default limits, which belong to the binary.
func storedIdentities(t *testing.T, via *node) admin.Identities {
	all, err := via.admin.Identities(t.Context())
	must.Succeed(t, err)
	all.Policies = slices.DeleteFunc(all.Policies, func(p admin.Policy) bool { return p.BuiltIn })
	for i := range all.Users {
		all.Users[i].Created = all.Users[i].Created.UTC()
		all.Users[i].Owns = admin.Ownership{}
	}
	for i := range all.Keys {
		all.Keys[i].Created, all.Keys[i].Expires = all.Keys[i].Created.UTC(), all.Keys[i].Expires.UTC()
	}
	return all
}

func (f *level2) verifyIdentities(t *testing.T, via *node) {
	wantJSON(t, "the identities", storedIdentities(t, via), f.Identities)
	for _, want := range []struct{ who, bucket, key, code string }{
		{"ann", historyBucket, "old/changed", ""},
		{"ann", historyBucket, "null", "AccessDenied"},
		{"ann", lockedBucket, "hold", ""},
		{"bob", historyBucket, "old/changed", "InvalidAccessKeyId"},
		{"disabled", historyBucket, "old/changed", "InvalidAccessKeyId"},
		{"deleted", historyBucket, "old/changed", "InvalidAccessKeyId"},
		{"anonymous", historyBucket, "public", ""},
		{"anonymous", historyBucket, "old/changed", "AccessDenied"},
	} {
		out, err := via.s3.GetObject(t.Context(), &s3.GetObjectInput{Bucket: &want.bucket, Key: &want.key}, func(o *s3.Options) {
			o.Credentials = nil
			if key, ok := f.Keys[want.who]; ok {
				o.Credentials = credentials.NewStaticCredentialsProvider(key.AccessKey, key.Secret, "")
			}
		})
		if err == nil {
			must.Succeed(t, out.Body.Close())
		}
		if errorCode(err) != want.code || (err == nil) != (want.code == "") {
			t.Fatalf("%+v through %s (%s): got %v", want, via.Name, via.version, err)
		}
	}
}
