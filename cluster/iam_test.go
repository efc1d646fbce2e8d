package cluster

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"objstore/cluster/pki"
	"objstore/internal/format"
	"objstore/internal/oerr"
)

func iamOps() []Op {
	return []Op{OpCreateUser, OpUpdateUser, OpDeleteUser, OpCreateGroup, OpUpdateGroup, OpDeleteGroup, OpCreateKey, OpUpdateKey, OpDeleteKey,
		OpPutPolicy, OpDeletePolicy, OpSetBucketPolicy, OpSetPublicAccessBlock, OpSetCORS,
		OpPutProvider, OpDeleteProvider, OpPutRole, OpDeleteRole}
}

func randomIAMCommand(rng *rand.Rand, step int) Command {
	name := func() string { return []string{"aaa", "AAA", "bbb", "ccc", "root"}[rng.IntN(5)] }
	some := func() []string { return []string{name()}[:rng.IntN(5)/4] }
	c := &IAMChange{Name: name(), UserID: testToken(step), Key: &NewKey{AccessKey: name(), Sealed: "\xff\x00"},
		Attach: some(), Detach: some(), Join: some(), Leave: some(), Revoke: some(), Document: Bytes("\xff<>"[:rng.IntN(4)])}
	for _, bucket := range some() {
		c.Grant = append(c.Grant, Grant{Bucket: bucket})
	}
	if rng.IntN(3) == 0 {
		c.Disabled = new(rng.IntN(2) == 0)
		c.Public = true
		c.Block = &PublicAccessBlock{BlockPublicPolicy: true}
		c.RDMANetworks = new([]netip.Prefix{netip.MustParsePrefix("fd00::/8")}[:rng.IntN(2)])
	}
	c.Provider = &Provider{Name: name(), Issuer: name(), Audiences: []string{name()}, Keys: c.Document}
	c.Role = &Role{Name: name(), Provider: name(), User: name(), Subjects: []string{name()}}
	c.KeepSessions = rng.IntN(4) == 0
	c.WithRoles = rng.IntN(4) == 0
	c.NoKey = rng.IntN(4) == 0
	return Command{Op: iamOps()[rng.IntN(len(iamOps()))], Bucket: "data", BucketID: testID(7), IAM: c}
}

// Snapshots, backups and the mirror copy rows, so the state that they give must equal the one that apply built.
//
//test:norace
func TestIdentityRowsReproduceTheState(t *testing.T) {
	rows, index := formedRows(t)
	m, rng := NewMachine(MachineConfig{}), rand.New(rand.NewPCG(1, 2))
	apply := func(c Command) bool {
		index++
		c.RequestID = testID(10_000 + int(index))
		data, err := m.Apply(rows, 0, index, encoded(t, c))
		if err != nil {
			t.Fatal(err)
		}
		res, err := DecodeResult(data)
		return err == nil && res.Code == 0
	}
	describe := func(v *View) string {
		var text strings.Builder
		for _, table := range []any{v.Users, v.UsersByID, v.UserGroups, v.Policies, v.Keys, v.Providers, v.Roles} {
			fmt.Fprintln(&text, flatten(table))
		}
		if a := v.Access[testID(7)]; a != nil {
			fmt.Fprint(&text, a.Policy, a.Public, a.Block, a.CORS)
		}
		return text.String()
	}
	apply(Command{Op: OpRaiseFormat, Format: format.Newest})
	apply(Command{Op: OpCreateBucket, Bucket: "data", BucketID: testID(7), Owner: RootID})
	succeeded := map[Op]bool{}
	for step := range 1500 {
		published, c := m.mu.state.View(), randomIAMCommand(rng, step)
		before, ok := describe(published), apply(c)
		s := m.mu.state
		if describe(published) != before || (!ok && describe(&s.view) != before) {
			t.Fatalf("step %d: %s changed a published view, or changed the state although it was refused", step, c.Op)
		}
		for _, r := range s.view.Roles {
			if s.view.Users[r.User] == nil || s.view.Providers[r.Provider] == nil {
				t.Fatalf("step %d: %s left role %s without its user or provider", step, c.Op, r.Name)
			}
		}
		succeeded[c.Op] = succeeded[c.Op] || ok
		if step%100 != 99 {
			continue
		}
		loaded, _, err := loadState(rows)
		if err != nil || describe(&loaded.view) != describe(&s.view) || loaded.directoryBytes != s.directoryBytes || loaded.accessBytes != s.accessBytes ||
			!reflect.DeepEqual(loaded.view.Owned, s.view.Owned) {
			t.Fatalf("step %d: the rows differ from the state: %v", step, err)
		}
	}
	for _, op := range iamOps() {
		if !succeeded[op] {
			t.Errorf("%s never succeeded", op)
		}
	}
}

// flatten replaces the pointers in a map with their values.
func flatten(table any) map[string]any {
	values := map[string]any{}
	for key, row := range reflect.ValueOf(table).Seq2() {
		values[key.String()] = row.Elem().Interface()
	}
	return values
}

func TestIdentityCommandsNeedLevelTwo(t *testing.T) {
	v := formed(t, 1, 1).s.View()
	for _, op := range append(iamOps(), OpSetSetting) {
		if err := v.CheckEntry(encoded(t, Command{Op: op, IAM: &IAMChange{}})); !oerr.Is(err, oerr.NotImplemented) {
			t.Errorf("%s: got %v", op, err)
		}
	}
}

func TestWebIdentityCommandsNeedLevelThree(t *testing.T) {
	for _, c := range []Command{{Op: OpPutProvider}, {Op: OpDeleteProvider}, {Op: OpPutRole}, {Op: OpDeleteRole},
		{Op: OpCreateUser, IAM: &IAMChange{WebIdentityChange: WebIdentityChange{NoKey: true}}}} {
		if err := (&View{Format: format.WebIdentity - 1}).CheckEntry(encoded(t, c)); !oerr.Is(err, oerr.NotImplemented) {
			t.Errorf("%s: got %v", c.Op, err)
		}
	}
}

func TestApplyStoresNoWebIdentityBelowLevelThree(t *testing.T) {
	d := formed(t, 1, 1)
	d.ok(Command{Op: OpRaiseFormat, Format: format.WebIdentity - 1})
	c := &IAMChange{Name: "job", UserID: strings.Repeat("ab", 32), WebIdentityChange: WebIdentityChange{NoKey: true,
		Provider: &Provider{Name: "job", Issuer: "i", Audiences: []string{"a"}},
		Role:     &Role{Name: "job", Provider: "job", User: "job", Subjects: []string{"pod"}}}}
	ops := []Op{OpCreateUser, OpPutProvider, OpPutRole}
	for _, op := range ops {
		if d.apply(Command{Op: op, IAM: c}).Code == 0 {
			t.Errorf("%s was applied", op)
		}
	}
	d.ok(Command{Op: OpRaiseFormat, Format: format.WebIdentity})
	for _, op := range ops {
		d.ok(Command{Op: op, IAM: c})
	}
}

//test:race-soak
func TestBucketSettingsAndPoliciesHaveSeparateSizeLimits(t *testing.T) {
	d := formed(t, 1, 1)
	d.ok(Command{Op: OpRaiseFormat, Format: format.Identities})
	text := Bytes(strings.Repeat("<", MaxCORSBytes))
	setCORS := func(i int) CommandResult {
		d.apply(Command{Op: OpCreateBucket, Bucket: fmt.Sprint("bucket", i), BucketID: testID(i), Owner: RootID})
		d.s.takeChanges()
		return d.apply(Command{Op: OpSetCORS, Bucket: fmt.Sprint("bucket", i), BucketID: testID(i), IAM: &IAMChange{Document: text}})
	}
	const room = MaxAccessBytes / MaxCORSBytes
	for i := 1; i <= room+1; i++ {
		if res := setCORS(i); (res.Code == 0) != (i <= room) {
			t.Fatalf("bucket %d: %v", i, res.Err())
		}
	}
	d.ok(Command{Op: OpBucketState, Bucket: "bucket1", BucketID: testID(1), State: uint8(BucketActive)})
	d.ok(Command{Op: OpBucketState, Bucket: "bucket1", BucketID: testID(1), State: uint8(BucketDeleting)})
	d.ok(Command{Op: OpRemoveBucket, Bucket: "bucket1", BucketID: testID(1)})
	if err := setCORS(room + 1).Err(); err != nil {
		t.Fatalf("a removed bucket still takes space: %v", err)
	}
	stored := 0
	for d.apply(Command{Op: OpPutPolicy, IAM: &IAMChange{Name: fmt.Sprint("p", stored), Document: text[:MaxPolicyBytes]}}).Code == 0 {
		stored++
		d.s.takeChanges()
	}
	if size := stored * MaxPolicyBytes; size > MaxDirectoryBytes || size < MaxDirectoryBytes*9/10 {
		t.Errorf("%d bytes of policies were stored", size)
	}
}

func TestASealedSecretOpensOnlyForItsAccessKey(t *testing.T) {
	key := pki.NewSealKey()
	sealed, err := SealSecret(key, testID(1), "alice", "the-secret")
	if err != nil || strings.Contains(string(sealed), "the-secret") {
		t.Fatalf("%q, %v", sealed, err)
	}
	if secret, err := (&Credential{AccessKey: "alice", Sealed: sealed}).OpenSecret(key, testID(1)); err != nil || secret != "the-secret" {
		t.Errorf("got %q, %v", string(secret), err)
	}
	if _, err := (&Credential{AccessKey: "bob", Sealed: sealed}).OpenSecret(key, testID(1)); err == nil {
		t.Error("it opened for another access key")
	}
}

func TestARightThatIsBothGivenAndRemovedIsRemoved(t *testing.T) {
	d := formed(t, 1, 1)
	d.ok(Command{Op: OpRaiseFormat, Format: format.Identities})
	change := IAMChange{Name: "team", Attach: []string{"admin"}, BuiltIn: []string{"admin"}, Grant: []Grant{{Bucket: "photos"}}}
	d.ok(Command{Op: OpCreateGroup, IAM: &change})
	change.Detach, change.Revoke = []string{"admin"}, []string{"photos"}
	d.ok(Command{Op: OpUpdateGroup, IAM: &change})
	if r := d.s.View().UserGroups["team"].Rights; len(r.Policies)+len(r.Grants) > 0 {
		t.Errorf("the group still has %+v", r)
	}
}
