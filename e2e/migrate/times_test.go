package migrate

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testwait"
)

func TestProgramsThatCompareTimesDecideAsBefore(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	r := newRig(t)
	t.Run("aws s3 sync", func(t *testing.T) { syncDecides(r.with(t)) })
	t.Run("the newest checkpoint", func(t *testing.T) { newestCheckpoint(r.with(t)) })
}

// awsSync runs aws s3 sync against a store, and returns the sorted lines of what it did.
func (r *rig) awsSync(s stores.Server, args ...string) []string {
	r.Helper()
	cmd := r.command(testenv.Program(r, "aws"), append([]string{"--endpoint-url", s.URL, "s3", "sync", "--no-progress"}, args...)...)
	cmd.Env = append(cmd.Env, s.Keys()...)
	out, _ := r.Exec(0, cmd)
	return slices.Sorted(strings.Lines(out))
}

func syncDecides(r *rig) {
	r.Put(r.old, "sync", "")
	r.Check(os.Mkdir(filepath.Join(r.Home, "files"), 0o700))
	write := func(name, body string, at time.Time) {
		path := filepath.Join(r.Home, "files", name)
		r.Check(os.WriteFile(path, []byte(body), 0o600))
		r.Check(os.Chtimes(path, at, at))
	}
	r.Put(r.old, "sync/edited", "first")
	r.Put(r.old, "sync/unchanged", "first")
	r.PutParts(r.old, "sync", "edited-parts", 5)
	r.PutParts(r.old, "sync", "unchanged-parts", 5)

	// Each edit keeps the size, and lies between the upload and the migration.
	var lastEdit time.Time
	for _, v := range r.listVersions(r.old, "sync").objects() {
		uploaded := time.UnixMilli(v.unixMS)
		if strings.HasPrefix(v.key, "unchanged") {
			write(v.key, "first", uploaded.Add(-time.Second))
			continue
		}
		lastEdit = uploaded.Add(time.Second) // edited-parts is the later upload
		write(v.key, "again", lastEdit)
	}
	testwait.Await(r, "the time of the edits", func() error {
		if time.Since(lastEdit) < time.Second {
			return fmt.Errorf("it is not yet a second after %v", lastEdit)
		}
		return nil
	})
	r.migrate(0, "--bucket=sync")

	for _, direction := range [][]string{{"files", "s3://sync"}, {"s3://sync", "files"}} {
		want := r.awsSync(r.old, append(direction, "--dryrun")...)
		if got := r.awsSync(r.new, append(direction, "--dryrun")...); len(want) != 2 || !slices.Equal(got, want) {
			r.Errorf("sync %v would do\n%q\nand against the source\n%q\nwant the same two files", direction, got, want)
		}
	}
	r.awsSync(r.new, "files", "s3://sync")
	r.holds("sync/edited", "", "again")
	r.holds("sync/edited-parts", "", "again")
}

// The keys sort in another order than they were written: step-800 is the last to be copied.
func newestCheckpoint(r *rig) {
	r.VersionedBucket(r.old, "checkpoints")
	for _, step := range []int{100, 800, 1600, 3200, 4000} {
		r.Put(r.old, fmt.Sprint("checkpoints/step-", step), "weights")
		r.Put(r.old, "checkpoints/latest", fmt.Sprint(step))
	}
	r.Remove(r.old, "checkpoints/step-100", "")
	r.migrate(0, "--bucket=checkpoints")

	want, got := r.listVersions(r.old, "checkpoints"), r.listVersions(r.new, "checkpoints")
	if !maps.EqualFunc(got, want, func(a, b []listed) bool { return slices.EqualFunc(a, b, sameContent) }) {
		r.Fatalf("got %v, want %v", got, want)
	}
	for key := range want {
		r.checkTimes(got[key], want[key])
	}
	newest := func(l listing) (key string) {
		var at int64
		for _, v := range l.objects() {
			if strings.HasPrefix(v.key, "step-") && v.unixMS > at {
				key, at = v.key, v.unixMS
			}
		}
		return key
	}
	if newest(got) != newest(want) {
		r.Errorf("the newest checkpoint is %s, and was %s", newest(got), newest(want))
	}
}
