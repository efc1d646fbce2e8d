package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"objstore/cluster/pki"
	"objstore/internal/edge/arn"
	"objstore/internal/format"
	"objstore/internal/oerr"
)

func putTargetCommand(t Target) Command { return Command{Op: OpPutTarget, Target: &t} }

func TestTargetsAreBoundedAndFenced(t *testing.T) {
	d := formed(t, 1, 1)
	dr := Target{Name: "dr", Kind: arn.S3, URL: "https://a", Sealed: "x"}
	refused := func(kind oerr.Kind, target Target) {
		t.Helper()
		before := d.s.View().Targets
		if err := d.apply(putTargetCommand(target)).Err(); !oerr.Is(err, kind) || !maps.Equal(before, d.s.View().Targets) {
			t.Errorf("%.80v: %v, want %s and no change", target, err, kind)
		}
	}
	put := func(target Target) Target {
		d.ok(putTargetCommand(target))
		return *d.s.View().Targets[target.Name]
	}
	refused(oerr.NotImplemented, dr)
	d.ok(Command{Op: OpRaiseFormat, Format: format.Targets})
	for _, spoil := range []func(*Target){
		func(t *Target) { t.Name = "a:b" },
		func(t *Target) { t.Name = "DR" },
		func(t *Target) { t.Kind = "ftp" },
		func(t *Target) { t.Sealed = "" },
		func(t *Target) { t.BytesPerSec = -1 },
		func(t *Target) { t.Subject = strings.Repeat("x", MaxTargetTextBytes+1) },
		func(t *Target) { t.CA = Bytes(make([]byte, MaxTargetCABytes+1)) },
		func(t *Target) { t.Sealed = Bytes(make([]byte, MaxTargetSealedBytes+1)) },
		func(t *Target) { t.Users = make([]string, MaxTargetUsers+1) },
	} {
		bad := dr
		spoil(&bad)
		refused(oerr.InvalidArgument, bad)
	}
	first := put(dr)
	published := d.s.View()
	refused(oerr.Conflict, dr)
	second := put(first)
	refused(oerr.Conflict, first)
	second.URL = "https://b"
	moved := put(second)
	d.ok(Command{Op: OpDeleteTarget, Target: &dr})
	refused(oerr.Conflict, moved)
	if again := put(dr); second.Incarnation != first.Incarnation || moved.Incarnation == first.Incarnation || again.Incarnation == first.Incarnation {
		t.Error("the incarnation must change with the address or a removal, and only then")
	}
	if published.Targets["dr"].Revision != first.Revision {
		t.Error("a published view changed")
	}
	for i := 1; i < MaxTargets; i++ {
		dr.Name = fmt.Sprint("t", i)
		first = put(dr)
	}
	dr.Name = "surplus"
	refused(oerr.InvalidArgument, dr)
	put(first)
}

func TestARecoveryResealsTargetsOrReportsTheirSecretsLost(t *testing.T) {
	d := formed(t, 1, 1)
	id := d.s.head.ClusterID
	known := pki.Generation{SealKey: pki.NewSealKey()}
	gone := pki.Generation{SealKey: pki.NewSealKey()}
	next := pki.Generation{Number: 2, SealKey: pki.NewSealKey()}
	put := func(name string, g pki.Generation, secretID int) {
		target := &Target{Name: name, URL: "https://a", SecretID: testID(secretID)}
		if err := target.Seal(g, id, SecretString(name)); err != nil {
			t.Fatal(err)
		}
		d.s.putTarget(target)
	}
	put("resealed", known, 1)
	put("replaced", known, 1)
	backup := d.s.View()
	put("readable", known, 1)
	put("resealed", gone, 1)
	put("replaced", gone, 2)
	lost, err := d.s.rekeyTargets(Rekeying{To: next, SealKeys: [][]byte{known.SealKey}, Backup: backup})
	if err != nil || !slices.Equal(lost, []string{"replaced"}) {
		t.Fatalf("lost %q, %v", lost, err)
	}
	v := d.s.View()
	for name, target := range v.Targets {
		secret, err := target.OpenSecret(pki.Keyring{Current: next}, id)
		if isLost := name == "replaced"; oerr.Is(err, oerr.PreconditionFailed) != isLost || (!isLost && string(secret) != name) {
			t.Errorf("%s: %v", name, err)
		}
	}
	v.Rotation.Generation = next.Number
	if v.targetToReseal() != nil {
		t.Error("a lost secret would hold up the next rotation")
	}
}
