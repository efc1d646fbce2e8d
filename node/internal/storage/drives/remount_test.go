package drives

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/node/internal/storage/folder"
	"objstore/repair"
)

const earlierMount = "an-earlier-boot"

func fencedOn(mount folder.MountID) func(*cluster.View) {
	return func(v *cluster.View) { v.Drives[1].State, v.Drives[1].FailedMount = cluster.DriveFenced, string(mount) }
}

func (r *rig) sentState(state cluster.DriveState, mount folder.MountID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.commands, func(c cluster.Command) bool {
		return c.Op == cluster.OpDriveState && c.Drive.State == state && c.Drive.FailedMount == string(mount)
	})
}

func (r *rig) verifiesShards() bool {
	var note folder.Refill
	return folder.ReadState(r.folder.Dir, folder.RefillFile, &note) == nil && note.Verify
}

func TestARestartWithoutARemountTrustsNoFailedStore(t *testing.T) {
	for _, oldRecord := range []bool{true, false} {
		r := newRig(t)
		stop, mount := r.start(), folder.MountOf(r.folder.Dir).ID
		d := r.all()[0]
		r.must(d.do(t.Context(), func() error {
			d.metaFailure.Store(new(error(syscall.EIO)))
			return nil
		}))
		stop()
		if oldRecord {
			r.must(os.Remove(r.path(folder.FailuresFile))) // as an older release leaves it
		}
		r.start()
		r.publish()
		r.register()
		if !r.sent(cluster.OpRetireReplicas) || !r.sentState(cluster.DriveFenced, mount) {
			t.Errorf("old record %t: commands %v", oldRecord, r.commands)
		}
		r.publish(fencedOn(mount), withoutReplica)
		err := NewTasks(r.Manager, failingRepairer{}, "n1", nil).Lift(t.Context(), r.View().Drives[1])
		if info := r.info(); len(r.hosts.Of(0)) != 0 || !info.PermanentFence || info.Unreadable || !strings.Contains(fmt.Sprint(err), "remount") {
			t.Errorf("old record %t: %d hosts run on drive %+v; the lift returned %v", oldRecord, len(r.hosts.Of(0)), info, err)
		}
		if f := folder.ReadFailures(r.folder)[1]; f.Mount == "" {
			t.Errorf("old record %t: no remount can end %+v", oldRecord, f)
		}
	}
}

func TestARemountedStoreIsErasedOnlyAfterItsReplicasHaveLeft(t *testing.T) {
	r := newRig(t)
	r.start()()
	r.must(os.WriteFile(r.path(folder.MetaDir, "witness"), nil, 0o600))
	r.must(folder.WriteState(r.folder.Dir, folder.FailuresFile, folder.Failures{1: {Incarnation: 1, Number: 1, Mount: earlierMount, Metadata: true}}))
	r.start()
	r.publish(fencedOn(earlierMount))
	r.register()
	if info := r.info(); !r.exists(folder.MetaDir, "witness") || len(r.hosts.Of(0)) != 0 || info.Remount != admin.RemountDone || r.sent(cluster.OpDriveState) {
		t.Fatalf("while the group lists the replica: commands %v, drive %+v", r.commands, info)
	}
	r.publish(fencedOn(earlierMount), withoutReplica)
	if r.exists(folder.MetaDir, "witness") || !r.sentState(cluster.DriveActive, earlierMount) || !r.verifiesShards() {
		t.Fatalf("after the removal: commands %v, drive %+v", r.commands, r.info())
	}
	r.publish(withoutReplica)
	if info := r.info(); info.State != "active" || info.MetadataFault != "" || len(folder.ReadFailures(r.folder)) != 0 {
		t.Errorf("after the lift: %+v", info)
	}
}

func TestOnlyAFenceFromAnEarlierMountEndsByItself(t *testing.T) {
	for mount, want := range map[folder.MountID]bool{earlierMount: true, "": false, folder.MountOf(t.TempDir()).ID: false} {
		r := newRig(t)
		r.start()
		r.publish(fencedOn(mount))
		r.register()
		if lifted := r.sent(cluster.OpDriveState); lifted != want || r.verifiesShards() != want {
			t.Errorf("fenced on %q: lifted %t, verified %t", mount, lifted, r.verifiesShards())
		}
	}
}

// failingRepairer can check no drive.
type failingRepairer struct{ Repairer }

func (failingRepairer) Kick() {}

func (failingRepairer) Inventory(context.Context, ident.Drive, func(repair.Tally)) (repair.Tally, error) {
	return repair.Tally{Unknown: 1}, nil
}

func TestALiftWaitsForItsCheckUnlessFencesStopWrites(t *testing.T) {
	for _, outage := range []bool{false, true} {
		r := newRig(t)
		r.start()
		r.publish(fencedOn(""), func(v *cluster.View) {
			if outage {
				for _, d := range v.Drives {
					d.State = cluster.DriveFenced
				}
			}
		})
		tasks := NewTasks(r.Manager, failingRepairer{}, "n1", nil)
		r.must(tasks.Lift(t.Context(), r.View().Drives[1]))
		r.await("the lift", func() bool {
			last := tasks.Last(1)
			return last.Op != admin.DriveLift || !last.Running
		})
		if lifted := r.sentState(cluster.DriveActive, ""); lifted != outage || r.verifiesShards() != outage {
			t.Errorf("outage %t: lifted %t, checked afterwards %t", outage, lifted, r.verifiesShards())
		}
	}
}

func TestReplicasRunAgainAfterAFailedRead(t *testing.T) {
	r := newRig(t)
	stop := r.start()
	d := r.all()[0]
	r.must(d.do(t.Context(), func() error {
		d.metaFailure.Store(new(error(&os.PathError{Op: "read", Err: syscall.EIO})))
		return nil
	}))
	stop()
	r.start()
	if info := r.info(); len(r.hosts.Of(0)) != 1 || info.State != "fenced" {
		t.Errorf("%d hosts run on drive %+v", len(r.hosts.Of(0)), info)
	}
}
