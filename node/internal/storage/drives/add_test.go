package drives

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/node/internal/storage/folder"
)

const addedID = 5 // the rig's map has four drives

// addRig is a rig whose group 0 hands out drive numbers.
type addRig struct {
	*rig
	creds *pki.Credentials
	stop  func()
}

func newAddRig(t *testing.T, more ...string) *addRig {
	t.Helper()
	r := &addRig{rig: newRig(t)}
	ca, err := pki.NewCA(r.folder.ClusterID, time.Now())
	r.must(err)
	key, csr, err := pki.NewKey()
	r.must(err)
	cert, err := pki.IssueNode(ca, 1, csr, time.Now())
	r.must(err)
	r.creds, err = pki.NewCredentials(ca.Cluster, 1, ca.Cert.Raw, cert, key, pki.NewSealKey(), make([]byte, 32))
	r.must(err)
	r.shared, r.onExec = true, r.applyAdd
	r.stop = r.start()
	r.publish()
	r.restart(true, more...)
	return r
}

func (r *addRig) applyAdd(cmd *cluster.Command) error {
	if cmd.Op == cluster.OpAddDrive && withUUID(r.view, cmd.Drive.UUID) == nil {
		d := *cmd.Drive
		d.ID, d.Incarnation = ident.Drive(len(r.view.Drives)+1), 1
		r.putLocked(d)
	}
	return nil
}

func (r *addRig) putLocked(d cluster.Drive) {
	v := *r.view
	v.Drives = maps.Clone(v.Drives)
	v.Drives[d.ID], r.view = &d, &v
}

func (r *addRig) remove(id ident.Drive) {
	r.mu.Lock()
	d := *r.view.Drives[id]
	d.State = cluster.DriveRemoved
	r.putLocked(d)
	r.mu.Unlock()
	r.stepAll()
}

func (r *addRig) stepAll() {
	for _, d := range r.all() {
		_ = d.do(r.t.Context(), func() error { // a step may end the goroutine
			d.closedAt = time.Time{}
			d.step()
			return nil
		})
	}
}

// restart starts the node with drive 1 and more folders on its command line.
func (r *addRig) restart(existing bool, more ...string) {
	r.t.Helper()
	r.stop()
	set, err := folder.Scan(folder.Options{Dirs: append([]string{r.folder.Dir}, more...), Existing: existing, AllowSharedDevice: true})
	r.must(err)
	r.stop = r.startWith(set.Entries)
	r.SetRegistered()
	r.stepAll()
}

func (r *addRig) add(dir string) (Addition, error) {
	return NewTasks(r.Manager, nil, "n1", func() *pki.Credentials { return r.creds }).Add(r.t.Context(), dir)
}

// expect checks that exactly these drives work, and that there are no warnings.
func (r *addRig) expect(want ...uint32) {
	r.t.Helper()
	drives, warnings := r.Status()
	same := slices.EqualFunc(drives, want, func(d admin.DriveInfo, id uint32) bool {
		return d.ID == id && d.State == "active" && d.MetadataFault == ""
	})
	if !same || len(warnings) > 0 || len(r.hosts.Of(0)) != len(want) {
		r.t.Fatalf("drives %+v, warnings %q; want drives %v", drives, warnings, want)
	}
}

func TestAnAddedDriveStaysWithOrWithoutTheCommandLine(t *testing.T) {
	for _, listed := range []bool{false, true} {
		dir := t.TempDir()
		r := newAddRig(t)
		if listed {
			r.restart(true, dir)
			if _, warnings := r.Status(); len(warnings) != 1 || !strings.Contains(warnings[0], "admin drive add") {
				t.Errorf("warnings: %q", warnings)
			}
		}
		for _, repeated := range []bool{false, true} {
			if got, err := r.add(dir); err != nil || got != (Addition{addedID, dir, repeated, !listed}) {
				t.Fatalf("got %+v, %v", got, err)
			}
			r.expect(1, addedID)
		}
		if !listed {
			r.restart(false)
			r.expect(1, addedID)
		}
		r.restart(false, dir)
		r.expect(1, addedID)
	}
}

func TestAnInterruptedAdditionIsFinishedOnlyIfTheClusterHasTheDrive(t *testing.T) {
	for name, tc := range map[string]struct{ applied, listed bool }{
		"not applied": {}, "applied": {applied: true}, "applied, on the command line": {applied: true, listed: true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			r := newAddRig(t)
			var proposed *cluster.Command
			r.onExec = func(cmd *cluster.Command) error {
				proposed = cmd
				return errors.New("no reply")
			}
			if _, err := r.add(dir); err == nil || !strings.Contains(err.Error(), "repeat the command") {
				t.Fatalf("got %v", err)
			}
			r.stop()
			r.onExec = r.applyAdd
			want, more := []uint32{1}, []string{}
			if tc.applied {
				r.must(r.applyAdd(proposed))
				want = append(want, addedID)
			}
			if tc.listed {
				more = append(more, dir)
			}
			r.restart(false, more...)
			r.expect(want...)
			if got, err := r.add(dir); err != nil || got.Drive != addedID || r.View().Drives[addedID].UUID != proposed.Drive.UUID {
				t.Fatalf("got %+v, %v", got, err)
			}
			r.expect(1, addedID)
		})
	}
}

func TestAnAddedDriveThatLostItsIdentityIsNotFormattedAgain(t *testing.T) {
	dir := t.TempDir()
	r := newAddRig(t)
	_, err := r.add(dir)
	r.must(err)
	r.stop()
	for _, name := range []string{cluster.IdentityFile, folder.ReplacementsFile} {
		r.must(os.Remove(filepath.Join(dir, name)))
	}
	r.restart(true)
	if _, err := r.add(dir); err == nil || folder.Has(dir, cluster.IdentityFile) {
		t.Errorf("the folder was formatted: %v", err)
	}
}

//test:race-soak
func TestAFolderThatCannotBeAddedIsRefusedUnchanged(t *testing.T) {
	mkdir := func(r *addRig, dir string) string {
		r.must(os.MkdirAll(dir, 0o700))
		return dir
	}
	identity := func(r *addRig, dir string, id cluster.Identity) string {
		r.must(cluster.WriteIdentity(dir, id))
		return dir
	}
	for want, prepare := range map[string]func(r *addRig, dir string) string{
		"does not exist":  func(_ *addRig, dir string) string { return filepath.Join(dir, "gone") },
		"is not a folder": func(*addRig, string) string { return os.DevNull },
		"absolute path":   func(*addRig, string) string { return "d2" },
		`contains "photos"`: func(r *addRig, dir string) string {
			mkdir(r, filepath.Join(dir, "photos"))
			return dir
		},
		`contains "shards"`: func(r *addRig, dir string) string {
			mkdir(r, filepath.Join(dir, "shards"))
			return dir
		},
		"another cluster": func(r *addRig, dir string) string {
			id := r.folder.Identity
			id.ClusterID = ident.New()
			return identity(r, dir, id)
		},
		"already holds drive 1":    func(r *addRig, dir string) string { return identity(r, dir, r.folder.Identity) },
		"is the folder of drive 1": func(r *addRig, _ string) string { return r.folder.Dir },
		"are nested":               func(r *addRig, _ string) string { return mkdir(r, r.path("new")) },
		"one is inside the other": func(r *addRig, dir string) string {
			r.must(os.Symlink(mkdir(r, r.path("new")), filepath.Join(dir, "link")))
			return filepath.Join(dir, "link")
		},
		"--allow-shared-device": func(r *addRig, dir string) string {
			r.shared = false
			r.restart(true)
			return dir
		},
		"which is the limit": func(r *addRig, dir string) string {
			r.publish(func(v *cluster.View) {
				for id := range ident.Drive(cluster.MaxDrivesPerNode - 1) {
					v.Drives[10+id] = &cluster.Drive{ID: 10 + id, Node: 1, Path: "/other"}
				}
			})
			return dir
		},
	} {
		t.Run(want, func(t *testing.T) {
			r := newAddRig(t)
			dir := prepare(r, t.TempDir())
			before, _ := os.ReadDir(dir)
			_, err := r.add(dir)
			after, _ := os.ReadDir(dir)
			if err == nil || oerr.Is(err, oerr.Internal) || !strings.Contains(err.Error(), want) || len(after) != len(before) || r.sent(cluster.OpAddDrive) {
				t.Errorf("got %v; the folder had %v and has %v", err, before, after)
			}
		})
	}
}

func TestARemovedDriveIsClosedQuietlyAndItsPathCanBeReused(t *testing.T) {
	for _, listed := range []bool{false, true} {
		dir := t.TempDir()
		var more []string
		if listed {
			more = append(more, dir)
		}
		r := newAddRig(t, more...)
		_, err := r.add(dir)
		r.must(err)
		r.remove(addedID)
		r.expect(1)
		r.stepAll() // probes the folder again
		r.expect(1)
		r.restart(true, more...)
		r.expect(1)
		if _, err := r.add(dir); err == nil || !strings.Contains(err.Error(), "was removed: empty it") {
			t.Errorf("got %v", err)
		}
		r.must(os.RemoveAll(dir))
		r.restart(true, more...)
		r.expect(1)
		r.must(os.Mkdir(dir, 0o700))
		_, err = r.add(dir)
		r.must(err)
		r.expect(1, addedID+1)
		r.restart(false, more...)
		r.expect(1, addedID+1)
	}
}

func TestAnAddedDriveGetsTheClaimsAndOneCopyIsEnough(t *testing.T) {
	dir := t.TempDir()
	r := newAddRig(t)
	share := func() error { return r.ShareAny(t.Context(), folder.ClaimsFile, "starts") }
	r.must(share())
	_, err := r.add(dir)
	r.must(err)
	if !folder.Has(dir, folder.ClaimsFile) {
		t.Error("the added drive lacks the file")
	}
	r.must(os.Mkdir(filepath.Join(dir, folder.ClaimsFile+".tmp"), 0o700))
	r.must(share())
	r.must(os.Mkdir(r.path(folder.ClaimsFile+".tmp"), 0o700))
	if share() == nil {
		t.Error("success although no folder is writable")
	}
	r.stop()
	if share() == nil {
		t.Error("success although no folder is open")
	}
}
