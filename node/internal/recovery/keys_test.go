package recovery

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/backup"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/metadata/host/hosttest"
	"objstore/node/internal/storage/replicas"
)

func newGeneration(t *testing.T, id ident.ID, number uint32) (*pki.CA, pki.Generation) {
	ca, err := pki.NewCA(id, time.Now())
	check(t, err)
	g := pki.Generation{Number: number, CACert: ca.Cert.Raw, SealKey: pki.NewSealKey(), GossipKey: pki.NewSealKey()}
	der, err := ca.KeyDER()
	check(t, err)
	g.CAKey, err = pki.Seal(g.SealKey, id, der)
	check(t, err)
	g.Cert, g.Key, err = ca.NewNodeKey(1, time.Now())
	check(t, err)
	return ca, g
}

// Group 0 may be from any earlier moment of a rotation than the nodes' keys, and two survivors may be a step apart.
func TestGroup0GetsTheSurvivorsKeysAtEveryStepOfARotation(t *testing.T) {
	id := ident.New()
	ca, old := newGeneration(t, id, 0)
	_, next := newGeneration(t, id, 1)
	first, err := cluster.Init(ca, old.SealKey, old.GossipKey, 1, "root-key", "root-secret")
	check(t, err)
	log := []*cluster.Command{first, {Op: cluster.OpRaiseFormat, Format: format.Newest},
		{Op: cluster.OpRotateKeys, KeyGeneration: 1, KeyStep: cluster.StepTrust, CACert: next.CACert, CAKey: next.CAKey},
		{Op: cluster.OpRotateKeys, KeyGeneration: 1, KeyStep: cluster.StepUse}}
	rings := []pki.Keyring{{Current: old}, {Current: old, Next: &next}, {Current: next, Previous: old.Replaced()}, {Current: next, FormerCAs: [][]byte{old.CACert}}}
	for applied := 2; applied <= len(log); applied++ {
		for _, pair := range [][2]int{{0, 0}, {0, 1}, {1, 0}, {1, 1}, {1, 2}, {2, 1}, {2, 3}, {3, 2}, {3, 3}} {
			t.Run(fmt.Sprint(applied, pair), func(t *testing.T) {
				rows := hosttest.NewRows()
				for i, cmd := range log[:applied] {
					cmd.RequestID = ident.New()
					entry, err := cmd.Encode()
					check(t, err)
					_, err = cluster.NewMachine(cluster.MachineConfig{}).Apply(rows, 0, uint64(i+1), entry)
					check(t, err)
				}
				creds, err1 := pki.NewCredentialsFrom(id, 1, rings[pair[0]])
				editor, err2 := cluster.NewRecoveryEditor(rows)
				check(t, errors.Join(err1, err2))
				creds.SealWith(pki.NewNodeKey("", [][]byte{pki.NewSealKey()}))
				p := &Plan{survey: &survey{}, editor: editor, self: &Node{creds: creds, backup: &backupFile{view: editor.View(), keys: backup.Keys{Seal: old.SealKey}}}}
				for _, i := range pair {
					p.survivors = append(p.survivors, &survivor{report: &report{Keys: reportKeys(rings[i])}})
				}
				err := p.planKeys(time.Now())
				if applied == len(log) && min(pair[0], pair[1]) == 0 { // only a node that got its keys from an older backup can be so far behind
					if err == nil {
						t.Fatal("the plan returns to keys that were rotated out")
					}
					return
				}
				check(t, err)
				want := old
				if applied == len(log) || max(pair[0], pair[1]) >= 2 {
					want = next
				}
				checkRekeyed(t, editor.View(), want, old)
			})
		}
	}
}

func checkRekeyed(t *testing.T, v *cluster.View, want, first pki.Generation) {
	t.Helper()
	ca, err := cluster.OpenCA(v, &pki.Credentials{SealKey: want.SealKey})
	check(t, err)
	secret, err := v.Keys["root-key"].OpenSecret(want.SealKey, v.ClusterID)
	check(t, err)
	r, rotated := v.Rotation, want.Number != 0
	if !bytes.Equal(ca.Cert.Raw, want.CACert) || secret != "root-secret" || v.NeedsReseal() || r.Generation != want.Number || r.Phase != "" {
		t.Errorf("group 0 is not sealed under generation %d alone: %+v", want.Number, r)
	}
	if slices.Contains(r.FormerCAs, cluster.Bytes(first.CACert)) != rotated || (v.Keys["root-key"].CreatedUnder < r.Generation) != rotated || v.KeysWereUnsealed() == rotated {
		t.Errorf("older backups would not verify, or the status would give the wrong advice: %+v", r)
	}
}

func TestAReplacedRowIsNeverWritten(t *testing.T) {
	rows := &recordingRows{Rows: hosttest.NewRows()}
	old := replicas.AppendRow(replicas.AppendRow(nil, []byte("a"), []byte("stays")), []byte("k"), []byte("plaintext"))
	check(t, writeConfig(rows, old, []cluster.RowChange{{Key: []byte("k"), Value: []byte("sealed")}}))
	if !slices.Equal(rows.written, []string{"stays", "sealed"}) {
		t.Errorf("wrote %q", rows.written)
	}
}

type recordingRows struct {
	*hosttest.Rows
	written []string
}

func (r *recordingRows) Set(key, value []byte) error {
	r.written = append(r.written, string(value))
	return r.Rows.Set(key, value)
}
