package store

import (
	"cmp"
	"testing"
	"time"

	"objstore/shard"
)

// sizedFS reports an empty drive of some size.
type sizedFS struct {
	FS
	bytes uint64
}

func (s sizedFS) Statfs(string) (Usage, error) { return Usage{Total: s.bytes, Free: s.bytes}, nil }

func TestALargeDriveFlushesItsIndexLessOften(t *testing.T) {
	for _, c := range []struct {
		drive           uint64
		setMiB, wantMiB int64
		pause           time.Duration
	}{
		{drive: 1e12, wantMiB: 512},
		{drive: 30e12, wantMiB: 13969, pause: 5200 * time.Millisecond},
		{drive: 120e12, wantMiB: 16384, pause: 6200 * time.Millisecond},
		{drive: 30e12, setMiB: 3, wantMiB: 3},
	} {
		r := newRig(t, 1, func(cfg *Config) {
			cfg.FS = sizedFS{OS(), c.drive}
			cfg.Limits.CheckpointBytes = c.setMiB << 20
		})
		if got := r.byID(1).limits.CheckpointBytes; got>>20 != c.wantMiB || unlinkPause(got) != c.pause {
			t.Errorf("%+v: got %d MiB and %s", c, got>>20, unlinkPause(got))
		}
	}
}

func TestDeadSegmentsShareAFlushButFreeTheirSpaceAtOnce(t *testing.T) {
	r := newRig(t, 1, func(c *Config) { c.FS = sizedFS{OS(), 30e12} })
	d := r.byID(1)
	rec := manualReclaimer(t, d)
	kill := func() string {
		path := r.putAndDelete()
		must(t, d.roll(false))
		rec.round()
		return path
	}
	began := time.Now()
	wantFile(t, kill(), false)
	if pause := rec.nextUnlink.Sub(began); pause < unlinkPause(d.limits.CheckpointBytes) {
		t.Fatalf("the next flush may follow after %s", pause)
	}

	rec.nextUnlink = began.Add(time.Hour)
	first, second := kill(), kill()
	wantFile(t, first, true)
	wantFile(t, second, true)
	if got := d.met.punched.Load(); got != 2*(headerSize+4096) {
		t.Errorf("%d bytes were freed, expected two records", got)
	}

	rec.nextUnlink = began
	rec.round()
	wantFile(t, first, false)
	wantFile(t, second, false)
}

// The further the reclaimer is behind, the less each hole therefore costs.
func TestTheHolesOfASegmentShareOneSync(t *testing.T) {
	r, fs, _ := faultRig(t, nil)
	rec := manualReclaimer(t, r.byID(1))
	var refs []shard.Ref
	for range 20 {
		spec := specOf(1, 4096)
		r.mustPut(spec)
		refs = append(refs, spec.Ref)
	}
	must(t, cmp.Or(r.Delete(testCtx(t), refs)...))
	before := fs.count("fdatasync")
	rec.round()
	if n := fs.count("fdatasync") - before; n != 1 {
		t.Errorf("%d syncs for %d holes", n, len(refs))
	}
}
