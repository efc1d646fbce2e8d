package cluster

import (
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/metadata/host"
	"objstore/metadata/host/hosttest"
)

// editedCluster is group 0 of a one-node cluster, which tests change by commands and by recoveries.
type editedCluster struct {
	t     *testing.T
	rows  *hosttest.Rows
	index uint64
}

func (c *editedCluster) apply(cmd Command) CommandResult {
	c.t.Helper()
	c.index++
	cmd.RequestID = ident.New()
	out, err := NewMachine(MachineConfig{}).Apply(c.rows, 0, c.index, encoded(c.t, cmd))
	if err != nil {
		c.t.Fatal(err)
	}
	res, err := DecodeResult(out)
	if err != nil || res.Code != 0 {
		c.t.Fatalf("%s: %+v, %v", cmd.Op, res, err)
	}
	return res
}

func (c *editedCluster) view() *View {
	c.t.Helper()
	v, err := LoadView(c.rows)
	if err != nil {
		c.t.Fatal(err)
	}
	return v
}

// edit runs a recovery, and returns the view that a node reads from the new rows.
func (c *editedCluster) edit(f func(*RecoveryEditor, *Recovery)) *View {
	c.t.Helper()
	e, err := NewRecoveryEditor(c.rows)
	if err != nil {
		c.t.Fatal(err)
	}
	r := &Recovery{Began: 1}
	f(e, r)
	c.index += 100
	for _, row := range e.Finish(r, c.index) {
		if row.Value == nil {
			err = c.rows.Delete(row.Key)
		} else {
			err = c.rows.Set(row.Key, row.Value)
		}
		if err != nil {
			c.t.Fatal(err)
		}
	}
	return c.view()
}

func newEditedCluster(t *testing.T) *editedCluster {
	rows, index := formedRows(t)
	return &editedCluster{t, rows, index}
}

func TestARecoveryAdoptsWhatJoinedAfterTheBackup(t *testing.T) {
	c := newEditedCluster(t)
	before := c.view()
	v := c.edit(func(e *RecoveryEditor, r *Recovery) {
		// Node 5 has replaced node 1 under the same name, and has added a drive.
		n := *before.Nodes[1]
		n.ID = 5
		err := e.AddSurvivor(n, []Drive{{ID: 1, UUID: testID(6), Incarnation: 3, Path: "/d", Generation: 7}, {ID: 9, UUID: testID(7), Incarnation: 1, Path: "/e"}})
		if err != nil {
			t.Fatal(err)
		}
		if id := e.NewReplica(1).ID; id != host.ReplicaIDAt(1, 3, 8) {
			t.Errorf("the new replica has ID %#x", id)
		}
		r.Exclusion = e.ShutOut([]ident.Node{5}, nil, 6, 11, time.Now())
	})
	if !v.Recovering() || v.Format != format.Newest || v.Index != c.index {
		t.Errorf("recovering %t at level %d and index %d", v.Recovering(), v.Format, v.Index)
	}
	if !v.Nodes[1].Removed || v.Drives[1].Node != 5 || v.Drives[1].Failed() || v.PGs[0].Epoch <= before.Epoch {
		t.Errorf("the replacement was not adopted: %+v, %+v, %+v", v.Nodes[1], v.Drives[1], v.PGs[0])
	}
	if !v.Excluded(6) || !v.Excluded(7) || v.Excluded(5) || v.Excluded(v.Recovery.LastNode+1) {
		t.Errorf("wrong nodes are shut out: %+v", v.Recovery)
	}
	if res := c.apply(Command{Op: OpAddDrive, Drive: &Drive{Node: 5, UUID: testID(8), Path: "/f"}}); res.Drive <= 12 {
		t.Errorf("drive number %d may be in use on a lost node", res.Drive)
	}
}

func TestAFolderThatWasGivenUpIsRefused(t *testing.T) {
	c := newEditedCluster(t)
	n, d := *c.view().Nodes[1], *c.view().Drives[1]
	v := c.edit(func(e *RecoveryEditor, r *Recovery) {
		if err := e.AddSurvivor(n, []Drive{{ID: 1, UUID: testID(6), Incarnation: 1}}); err == nil {
			t.Error("another drive with the same number was accepted")
		}
		r.Exclusion = e.ShutOut([]ident.Node{1}, []ident.Drive{1}, 0, 0, time.Now())
	})
	err := CheckAgainstView("/d", Identity{ClusterID: v.ClusterID, Node: 1, Drive: 1, DriveUUID: d.UUID, Incarnation: 1}, v)
	if err == nil || !strings.Contains(err.Error(), "declared lost") || !v.Drives[1].Out {
		t.Errorf("the lost drive: %v, %+v", err, v.Drives[1])
	}
	c.edit(func(e *RecoveryEditor, _ *Recovery) {
		if e.AddSurvivor(n, []Drive{d}) == nil {
			t.Error("the lost drive took part in a later recovery")
		}
	})
}

func TestARecoveryMatchesBucketsWithSpans(t *testing.T) {
	c := newEditedCluster(t)
	state := func(name string, id ident.ID, to BucketState) {
		c.apply(Command{Op: OpBucketState, Bucket: name, BucketID: id, State: uint8(to)})
	}
	remove := func(name string, id ident.ID) {
		state(name, id, BucketDeleting)
		c.apply(Command{Op: OpRemoveBucket, Bucket: name, BucketID: id})
	}
	both := testID(21)
	spanless := testID(22)
	deleted := testID(23)
	sealed := testID(24)
	for name, id := range map[string]ident.ID{"both": both, "spanless": spanless, "deleted": deleted} {
		c.apply(Command{Op: OpCreateBucket, Bucket: name, BucketID: id, Owner: "o"})
		state(name, id, BucketActive)
	}
	remove("deleted", deleted)
	v := c.edit(func(e *RecoveryEditor, r *Recovery) {
		r.Buckets = e.MatchBuckets(map[ident.Group][]metadata.Span{
			2: {{Bucket: both, Generation: 1, MinEpoch: 50_000}, {Bucket: deleted, Generation: 1}, {Bucket: sealed, Generation: 1, Sealed: true}},
		}, time.Now())
	})
	renamed := "recovered-" + deleted.String()
	if want := []RecoveredBucket{{deleted, renamed, true}, {spanless, "spanless", false}}; !slices.Equal(v.Recovery.Buckets, want) {
		t.Errorf("recorded %+v, expected %+v", v.Recovery.Buckets, want)
	}
	if v.ByID[both].State != BucketActive || v.ByID[spanless].State != BucketCreating || v.ByID[sealed] != nil || v.Epoch <= 50_000 {
		t.Errorf("buckets %+v at epoch %d", v.Buckets, v.Epoch)
	}
	if !v.ByID[both].MayEncrypt || !v.ByID[deleted].MayEncrypt {
		t.Error("gateways would not ask the spans for their default encryption")
	}
	if err := ValidateBucketName(renamed); err != nil || v.Buckets[renamed].Spans[0].Group != 2 {
		t.Errorf("%+v: %v", v.Buckets[renamed], err)
	}
	remove(renamed, deleted)
	if c.view().Buckets[renamed] != nil {
		t.Error("the renamed bucket cannot be deleted")
	}
}
