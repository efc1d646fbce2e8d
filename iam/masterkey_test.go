package iam_test

import (
	"testing"

	"objstore/cluster"
	"objstore/iam"
	"objstore/iam/iamtest"
	"objstore/internal/oerr"
)

func TestOnlyRootAndGranteesMayNameAMasterKey(t *testing.T) {
	c := iamtest.New(t, iamtest.Options{})
	ctx := t.Context()
	finance := []string{"finance"}
	stale := c.AddNode().Authority
	c.Exec(&cluster.Command{Op: cluster.OpSetMasterKey,
		MasterKey: &cluster.MasterKeyChange{MasterKey: cluster.MasterKey{Name: "finance", Check: "check"}}})
	c.Exec(&cluster.Command{Op: cluster.OpCreateGroup, IAM: &cluster.IAMChange{Name: "team", GrantKMSKeys: finance}})
	ann, bob := c.AddUser("ann", iam.Change{GrantKMSKeys: finance}), c.AddUser("bob", iam.Change{Join: []string{"team"}})
	update := func(change iam.Change) error {
		_, err := c.Authority.UpdateUser(ctx, "ann", change)
		return err
	}
	for i, err := range []error{update(iam.Change{Attach: []string{"read-write"}}),
		stale.MayUseKey(ctx, ann, "finance"), stale.MayUseKey(ctx, bob, "finance"), stale.MayUseKey(ctx, c.Root(), "finance"),
		update(iam.Change{RevokeKMSKeys: finance})} {
		if err != nil {
			t.Errorf("step %d: %v", i, err)
		}
	}
	may := c.Authority.MayUseKey
	for kind, errs := range map[oerr.Kind][]error{
		oerr.PermissionDenied: {may(ctx, ann, "finance"), may(ctx, nil, "finance"), may(ctx, bob, "other")},
		oerr.KMSRefused:       {may(ctx, c.Root(), "other")},
		oerr.NoSuchEntity:     {update(iam.Change{RevokeKMSKeys: finance}), update(iam.Change{GrantKMSKeys: []string{"other"}})},
	} {
		for i, err := range errs {
			if !oerr.Is(err, kind) {
				t.Errorf("%s, case %d: %v", kind, i, err)
			}
		}
	}
}
