package store

import (
	"sync"
	"syscall"
	"testing"
	"time"

	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
	"objstore/shard"
)

func TestALateSyncFencesItsDriveOnlyIfItFails(t *testing.T) {
	for _, size := range []uint64{4096, shard.SegmentLimit} {
		for state, outcome := range map[string]error{"ok": nil, "fenced": syscall.EIO} {
			r, fs, _ := faultRig(t, func(c *Config) { c.Limits.FenceAfter = time.Millisecond })
			answer, ended := make(chan struct{}), make(chan error, 1)
			release := sync.OnceFunc(func() { close(answer) })
			t.Cleanup(release)
			fs.set(func(op, _ string) error {
				if op != "fdatasync" {
					return nil
				}
				<-answer
				return outcome
			})
			late, syncs := specOf(1, size), fs.count("fdatasync")
			go func() {
				_, err := r.put(t.Context(), late, 1<<20)
				ended <- err
			}()
			testwait.Until(t, "the drive is stalled", func() bool { return fs.count("fdatasync") > syncs && r.Status()[0].State == "stalled" })
			_, err := r.Create(t.Context(), specOf(1, size))
			wantKind(t, err, oerr.DriveFenced)

			release()
			if err := <-ended; (err == nil) != (outcome == nil) {
				t.Fatalf("the sync returned %v, and the write %v", outcome, err)
			}
			fs.set(nil)
			testwait.Until(t, "the drive is "+state, func() bool { return r.Status()[0].State == state })
			if _, err := r.put(t.Context(), specOf(1, size), 1<<20); (err == nil) != (outcome == nil) {
				t.Fatalf("the next write to a drive that is %s: %v", state, err)
			}
			if outcome == nil {
				r.mustCheck(&late)
			}
		}
	}
}
