package store

import (
	"testing"

	"objstore/internal/test/testwait"
	"objstore/shard"
)

func TestDirectoriesAreSyncedConcurrentlyAndBeforeTheAcknowledgement(t *testing.T) {
	fs := newFaultFS()
	r := newRig(t, 1, func(c *Config) { c.FS = fs })
	hung, release := hangOn(t, fs, "syncdir", r.cfg.Drives[0].Path+"/shards/")
	specs := []shard.Spec{specOf(1, shard.SegmentLimit), specOf(1, shard.SegmentLimit)}
	ctx, ended := testCtx(t), make(chan error, len(specs))
	for _, spec := range specs {
		go func() {
			_, err := r.put(ctx, spec, shard.SegmentLimit)
			ended <- err
		}()
	}
	testwait.Until(t, "both syncs hang", func() bool { return hung.Load() == 2 })
	if len(ended) != 0 || r.check(&specs[0]) == nil || r.check(&specs[1]) == nil {
		t.Error("a shard was acknowledged or readable before its directory was synced")
	}
	if r.byID(1).oldestWrite() == 0 {
		t.Error("the syncs do not count as writes, so they could hang without fencing the drive")
	}
	release()
	for range specs {
		must(t, <-ended)
	}
	r.crash()
	r.open()
	for i := range specs {
		r.mustCheck(&specs[i])
	}
}
