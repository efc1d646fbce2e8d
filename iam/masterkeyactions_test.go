package iam_test

import (
	"fmt"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/iam"
	"objstore/iam/iamtest"
)

func everywhere(effect, element, action string) string {
	return fmt.Sprintf(`"Effect":%q,%q:%q,"Resource":"*"`, effect, element, action)
}

func allowing(action string) string { return everywhere("Allow", "Action", action) }
func denying(action string) string  { return everywhere("Deny", "Action", action) }

func TestOnlyItsOwnActionRemovesAMasterKey(t *testing.T) {
	const add, rotate, remove = "admin:CreateMasterKeys", "admin:UpdateMasterKeys", "admin:DeleteMasterKeys"
	all := allowing("*")
	for _, tc := range []struct {
		statements []string
		want       []string
	}{
		{[]string{allowing("admin:DeleteKey")}, []string{"admin:DeleteKey", "!" + remove, "!" + add}},
		{[]string{allowing("admin:*Key")}, []string{add, rotate, "!" + remove}},
		{[]string{allowing("admin:CreateKey")}, []string{add, "!" + rotate}},
		{[]string{allowing("admin:Delete*")}, []string{remove, "!" + add}},
		{[]string{all, denying("admin:DeleteKey")}, []string{add, rotate, "!" + remove}},
		{[]string{all, denying("admin:*Key")}, []string{"!" + add, "!" + rotate, "!" + remove}},
		{[]string{everywhere("Allow", "NotAction", "admin:DeleteKey")}, []string{add, "!" + remove}},
		{[]string{everywhere("Allow", "NotAction", "s3:*")}, []string{add, rotate, remove}},
		{[]string{all, everywhere("Deny", "NotAction", "admin:*Key")}, []string{add, rotate, "!" + remove}},
		{[]string{allowing(remove)}, []string{remove, "!admin:DeleteKey"}},
		{[]string{allowing(remove), denying("admin:DeleteKey")}, []string{"!" + remove}},
		{[]string{all, denying("admin:*MasterKeys")}, []string{"admin:DeleteKey", "!" + add, "!" + remove}},
		{[]string{everywhere("Allow", "NotAction", add)}, []string{"admin:CreateKey", "!" + add, remove}},
		{[]string{all, everywhere("Deny", "NotAction", remove)}, []string{remove, "!admin:DeleteKey"}},
	} {
		c, doc := iamtest.New(t, iamtest.Options{}), document(tc.statements...)
		t.Log(doc)
		stored := c.Authority.PutPolicy(t.Context(), "p", doc)
		s, err := c.Authority.NewSession(t.Context(), c.AddUser("boss", attach("admin")), &iam.SessionRequest{Policy: doc})
		must(t, stored)
		must(t, err)
		expect(t, c, c.AddUser("ann", attach("p")), tc.want...)
		expect(t, c, c.Identify(s.AccessKey, string(s.Token)), tc.want...)
		expect(t, c, c.AddUser("watcher", attach("monitor", "s3-admin")), "!"+add, "!"+rotate, "!"+remove)
	}
}

func TestTheReviewNamesWhoLosesTheRemovalOfMasterKeys(t *testing.T) {
	c := iamtest.New(t, iamtest.Options{})
	put := func(name string, statements ...string) {
		must(t, c.Authority.PutPolicy(t.Context(), name, document(statements...)))
	}
	var reviewer iam.Reviewer
	want := func(lost string) {
		t.Helper()
		if got := fmt.Sprint(reviewer.Review(c.Source.View(), time.Now().Add(time.Hour)).KeyRemoval); got != lost {
			t.Errorf("got %s, want %s", got, lost)
		}
	}
	put("Keys", allowing("admin:*Key"))
	put("only-keys", everywhere("Deny", "NotAction", "admin:DeleteKey"))
	put("deleter", allowing("admin:Delete*"))
	put("no-keys", denying("admin:DeleteKey"))
	c.Exec(&cluster.Command{Op: cluster.OpCreateGroup, IAM: &cluster.IAMChange{Name: "ops", Attach: []string{"keys"}}})
	c.AddUser("ann", attach("keys"))
	c.AddUser("bob", iam.Change{Join: []string{"ops"}})
	c.AddUser("boss", attach("keys", "admin"))
	c.AddUser("denied", attach("keys", "no-keys"))
	c.AddUser("limited", attach("admin", "only-keys"))
	want("{[] []}")
	c.Exec(&cluster.Command{Op: cluster.OpSetMasterKey,
		MasterKey: &cluster.MasterKeyChange{MasterKey: cluster.MasterKey{Name: "default", Check: "x"}}})
	want("{[Keys only-keys] [ann bob limited]}")
	put("Keys", allowing("admin:*Key"), denying("admin:DeleteMasterKeys"))
	want("{[only-keys] [limited]}")
}
