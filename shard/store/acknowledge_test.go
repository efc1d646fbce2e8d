package store

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"objstore/internal/oerr"
	"objstore/shard"
)

// failOnce is failOn for the first such operation only, so that no later step notices the fault.
func failOnce(fs *faultFS, op, part string) {
	fs.set(func(o, path string) error {
		if o != op || !strings.Contains(path, part) {
			return nil
		}
		fs.set(nil)
		return syscall.EIO
	})
}

func TestNoRecordEntersASegmentBeforeItsHeaderAndNameAreDurable(t *testing.T) {
	for _, op := range []string{"pwritev", "fdatasync", "syncdir"} {
		t.Run(op, func(t *testing.T) {
			r, fs, _ := faultRig(t, nil)
			spec := specOf(1, 4096)
			before := fs.count("pwritev")
			failOnce(fs, op, "segments")
			_, err := r.put(testCtx(t), spec, 4096)
			wantKind(t, err, oerr.DriveFenced)
			if n := fs.count("pwritev") - before; n != 1 {
				t.Errorf("%d writes, expected only the segment's header", n)
			}
			r.close()
			r.open()
			r.mustPut(spec)
			r.mustCheck(&spec)
		})
	}
}

func TestAShardThatTheIndexRefusesIsNotAcknowledged(t *testing.T) {
	for _, length := range []uint64{4096, shard.SegmentLimit} {
		r, fs, _ := faultRig(t, nil)
		r.mustPut(specOf(1, length))
		index := r.byID(1).index
		fs.set(func(op, _ string) error {
			if op == "fdatasync" {
				index.broken.Store(new(errors.New("injected")))
			}
			return nil
		})
		_, err := r.put(testCtx(t), specOf(1, length), int(length))
		wantKind(t, err, oerr.DriveFenced)
	}
}

func TestAFileIsNotAcknowledgedIfItsDriveIsFencedDuringTheSync(t *testing.T) {
	r, fs, _ := faultRig(t, nil)
	spec := specOf(1, shard.SegmentLimit)
	fs.set(func(op, _ string) error {
		if op == "fdatasync" {
			return r.Fence(1, errors.New("injected"))
		}
		return nil
	})
	_, err := r.put(testCtx(t), spec, int(spec.Length))
	wantKind(t, err, oerr.DriveFenced)
	fs.set(nil)
	must(t, r.Unfence(1))
	r.mustPut(spec)
	r.mustCheck(&spec)
}

func TestARepairThatFailsOnTheDriveKeepsTheOldFile(t *testing.T) {
	for _, op := range []string{"pwritev", "rename"} {
		t.Run(op, func(t *testing.T) {
			r, fs, _ := faultRig(t, nil)
			spec := specOf(1, shard.SegmentLimit)
			r.mustPut(spec)
			spec.Repair = true
			failOnce(fs, op, "shards/")
			_, err := r.put(testCtx(t), spec, int(spec.Length))
			wantKind(t, err, oerr.DriveFenced)
			r.close()
			r.open()
			r.mustCheck(&spec)
			r.mustPut(spec)
		})
	}
}

// The two rows have the same length and digest. Only the old one is durable when the repair ends.
func TestTheRepairOfAnUnreadableFileSurvivesACrash(t *testing.T) {
	r, fs, _ := faultRig(t, nil)
	spec := specOf(1, shard.SegmentLimit)
	r.mustPut(spec)
	path := r.state(&spec, false).Path
	r.crash()
	fs.ruin(t, path, 2*headerSize, headerSize)
	r.open()
	fs.set(nil)
	r.wantState(&spec, shard.StateCorrupt)
	spec.Repair = true
	r.mustPut(spec)
	r.crash()
	r.open()
	r.wantState(&spec, shard.StateOK)
	r.mustCheck(&spec)
}

func (r *rig) wantState(spec *shard.Spec, want shard.State) {
	r.t.Helper()
	if got := r.state(spec, false).State; got != want {
		r.t.Fatalf("the shard is %v, expected %v", got, want)
	}
}
