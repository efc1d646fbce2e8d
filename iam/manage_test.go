package iam_test

import (
	"encoding/json"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/iam"
	"objstore/iam/iamtest"
	"objstore/internal/oerr"
)

func TestARefusedChangeChangesNothing(t *testing.T) {
	c := iamtest.New(t, iamtest.Options{})
	a := c.Authority
	ctx := t.Context()
	valid := document(`"Effect":"Allow","Action":"*","Resource":"*"`)
	must(t, a.PutPolicy(ctx, "Mine", valid))
	_, err := a.CreateGroup(ctx, "Team", attach("mine"))
	must(t, err)
	alice := c.AddUser(" Alice@example.com ", iam.Change{Join: []string{"TEAM"}})
	directory := func() string {
		d, err := a.Directory(ctx)
		must(t, err)
		text, err := json.Marshal(d)
		must(t, err)
		return string(text)
	}
	before := directory()
	if strings.Contains(before, string(alice.Secret)) || !strings.Contains(before, `{"name":"Team","members":["Alice@example.com"],"policies":["Mine"]}`) {
		t.Fatal(before)
	}
	create := func(name string, change iam.Change, key iam.KeyRequest) error {
		_, _, err := a.CreateUser(ctx, name, change, key)
		return err
	}
	update := func(change iam.Change) error {
		_, err := a.UpdateUser(ctx, "alice@example.com", change)
		return err
	}
	for kind, errs := range map[oerr.Kind][]error{
		oerr.InvalidArgument: {create("ROOT", iam.Change{}, iam.KeyRequest{}), create("..", iam.Change{}, iam.KeyRequest{}), create("", iam.Change{}, iam.KeyRequest{}),
			create("bob", iam.Change{}, iam.KeyRequest{Secret: "short"}), create("bob", iam.Change{}, iam.KeyRequest{AccessKey: "a/b"}),
			create("bob", iam.Change{}, iam.KeyRequest{Expires: time.Unix(1, 0)}), update(iam.Change{Grant: []iam.Grant{{Bucket: "*"}}}),
			update(iam.Change{RDMANetworks: &[]netip.Prefix{{}}}), a.PutPolicy(ctx, "Admin", valid), a.PutPolicy(ctx, "p", "{"), a.DeleteUser(ctx, "root")},
		oerr.Conflict: {create("ALICE@example.com", iam.Change{}, iam.KeyRequest{}), create("bob", iam.Change{}, iam.KeyRequest{AccessKey: alice.AccessKey}),
			a.PutPolicy(ctx, "mine", valid), a.DeletePolicy(ctx, "mine"), a.DeleteGroup(ctx, "team"),
			a.DeleteKey(ctx, iamtest.RootAccessKey), a.SetKeyDisabled(ctx, iamtest.RootAccessKey, true)},
		oerr.NoSuchEntity: {create("bob", attach("missing"), iam.KeyRequest{}), update(iam.Change{Join: []string{"missing"}}), a.DeleteKey(ctx, "missing"),
			update(iam.Change{Detach: []string{"admin"}}), update(iam.Change{Revoke: []string{"data"}}), update(iam.Change{Leave: []string{"missing"}})},
	} {
		for i, err := range errs {
			if !oerr.Is(err, kind) {
				t.Errorf("%s %d: got %v", kind, i, err)
			}
		}
	}
	if after := directory(); after != before {
		t.Errorf("%s\nbecame\n%s", before, after)
	}
}

func TestRootsFirstKeyCanBeRotatedAway(t *testing.T) {
	c := iamtest.New(t, iamtest.Options{})
	key, err := c.Authority.CreateKey(t.Context(), "root", iam.KeyRequest{})
	must(t, err)
	must(t, c.Authority.SetKeyDisabled(t.Context(), iamtest.RootAccessKey, true))
	wantKind(t, c.Authority.DeleteKey(t.Context(), key.AccessKey), oerr.Conflict)
	must(t, c.Authority.DeleteKey(t.Context(), iamtest.RootAccessKey))
	wantRefused(t, c, iamtest.RootAccessKey, "", iam.ErrUnknownKey)
	if who := c.Identify(key.AccessKey, ""); !who.Root || string(who.Secret) != key.Secret {
		t.Errorf("got %+v", who)
	}
}

func TestRDMANetworksCanBeCleared(t *testing.T) {
	c := iamtest.New(t, iamtest.Options{})
	networks := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	alice := c.AddUser("alice", iam.Change{RDMANetworks: &networks})
	_, err := c.Authority.UpdateUser(t.Context(), "alice", iam.Change{RDMANetworks: new([]netip.Prefix)})
	must(t, err)
	if after := c.Identify(alice.AccessKey, "").RDMANetworks; !slices.Equal(alice.RDMANetworks, networks) || len(after) != 0 {
		t.Errorf("before %v, after %v", alice.RDMANetworks, after)
	}
}

func TestAnUnknownPolicyIsRefusedWithTheBuiltInNames(t *testing.T) {
	a := iamtest.New(t, iamtest.Options{}).Authority
	_, _, err := a.CreateUser(t.Context(), "bob", attach("readonly"), iam.KeyRequest{})
	if !oerr.Is(err, oerr.NoSuchEntity) || !strings.Contains(oerr.Message(err), `"readonly"`) || !strings.Contains(oerr.Message(err), "read-only") {
		t.Errorf("got %v", err)
	}
	if _, err = a.UpdateUser(t.Context(), "nobody", attach("read-only")); !oerr.Is(err, oerr.NoSuchEntity) || strings.Contains(err.Error(), "built-in") {
		t.Errorf("an unknown user: %v", err)
	}
}
