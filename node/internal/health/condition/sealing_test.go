package condition

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
)

func TestOnlyOlderKeysThatStillWorkAreListed(t *testing.T) {
	v := &cluster.View{Rotation: cluster.KeyRotation{Generation: 1}, Users: map[string]*cluster.User{"alice": {Name: "Alice"}},
		Keys: map[string]*cluster.Credential{
			"new":     {AccessKey: "new", Root: true, CreatedUnder: 1},
			"expired": {AccessKey: "expired", User: "alice", Expires: 1},
		}}
	a := &advisor{Cluster: &Cluster{v: v, in: Input{Now: time.Now()}}}
	if n := a.sealingNotices(); len(n) != 0 {
		t.Fatalf("got %+v", n)
	}
	v.Keys["root"] = &cluster.Credential{AccessKey: "root", Root: true}
	for i := range 100 {
		name := fmt.Sprint("disabled-", i)
		v.Keys[name] = &cluster.Credential{AccessKey: name, User: "alice", Disabled: true}
	}
	n := a.sealingNotices()
	if len(n) != 1 || !strings.Contains(n[0].Text, "101 access keys") || len(n[0].Causes) != maxListedKeys+1 ||
		!strings.Contains(n[0].Causes[0], "root of root") || !strings.Contains(n[0].Causes[1], "of Alice") ||
		!slices.ContainsFunc(n[0].Steps, func(s step) bool { return strings.HasSuffix(s.Command, "rotate-root") }) {
		t.Errorf("got %+v", n)
	}
}

func TestAnOldDriveIsHarmlessOnlyOnceTheTargetsCredentialsAreReplaced(t *testing.T) {
	ring := pki.Keyring{Current: pki.Generation{Number: 1, SealKey: pki.NewSealKey()}}
	v := &cluster.View{Rotation: cluster.KeyRotation{Generation: 1}, Targets: map[string]*cluster.Target{"lost": {Name: "lost"}}}
	for name, secret := range map[string]cluster.SecretString{"dr": `{"access_key":"a","secret_key":"b"}`, "open": `{"path":"/hook"}`} {
		v.Targets[name] = &cluster.Target{Name: name}
		if err := v.Targets[name].Seal(ring.Current, v.ClusterID, secret); err != nil {
			t.Fatal(err)
		}
	}
	a := &advisor{Cluster: &Cluster{v: v, in: Input{Keyring: ring}}}
	n := a.sealingNotices()
	if len(n) != 1 || !strings.HasSuffix(n[0].Text, "reveals the credentials of 2 targets") ||
		!slices.Equal(n[0].Causes, []string{"the credentials of targets dr and lost must be replaced"}) {
		t.Errorf("got %+v", n)
	}
	v.Targets["dr"].CreatedUnder = 1
	delete(v.Targets, "lost")
	if n := a.sealingNotices(); len(n) != 0 {
		t.Errorf("after the replacement: %+v", n)
	}
}
