package keyrotation

import (
	"testing"

	"objstore/cluster"
	"objstore/internal/edge/arn"
	"objstore/internal/oerr"
)

func TestARotationResealsTargetsAndUndoesNoChange(t *testing.T) {
	r := newRig(t, 2)
	creds := r.nodes[1].creds
	oldKeys := creds.Keyring().Current
	put := func(secret cluster.SecretString) error {
		target := cluster.Target{Name: "dr", Kind: arn.S3, URL: "https://a"}
		if old := r.view().Targets["dr"]; old != nil {
			target = *old
		}
		must(t, target.Seal(oldKeys, creds.Cluster, secret))
		return r.apply(&cluster.Command{Op: cluster.OpPutTarget, Target: &target}).Err()
	}
	must(t, put("first"))
	r.steps(2)
	races := map[string]bool{"before put_target": true, "before rotate_keys": true}
	r.fault = func(_ *member, point string) bool {
		if races[point] {
			delete(races, point)
			must(t, put(cluster.SecretString(point)))
		}
		return false
	}
	for r.view().Rotation.SessionsEnd == 0 {
		r.steps(1)
	}
	wantError(t, put("late"), oerr.Unavailable, "try again")
	r.steps(2)
	secret, err := r.view().Targets["dr"].OpenSecret(creds.Keyring(), creds.Cluster)
	if secret != "before rotate_keys" || len(races) > 0 || creds.Keyring().Has(oldKeys.Number) {
		t.Errorf("the secret is %q, %v; races left: %v", string(secret), err, races)
	}
}
