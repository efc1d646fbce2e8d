package store

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"objstore/internal/ident"
	"objstore/shard"
)

// A scan walks through the cells of a torn record, which are a client's bytes. The generation is
// the one field of a block that a client cannot know.
func TestRecoveryReplaysOnlyBlocksWithTheSegmentsGeneration(t *testing.T) {
	for _, genuine := range []bool{false, true} {
		r := newRig(t, 1, nil)
		stored, added := specOf(1, 4096), specOf(1, 4096)
		r.mustPut(stored)
		d := r.byID(1)
		r.crash()
		generation := ident.New()
		if genuine {
			generation = d.log.generation
		}
		blocks := append(make([]byte, 2*headerSize), content(&added)...)
		stone := tombstone{owner: d.owner, Generation: generation, Segment: d.log.number,
			Offset: uint64(d.log.pos), Keys: []rowKey{keyOf(stored.Blob, stored.Index)}}
		stone.encode(blocks[:headerSize])
		crcs := shard.AppendCRCs(nil, added.Blob, added.Index, 0, content(&added))
		record := header{owner: d.owner, Kind: kindRecord, Spec: added, Generation: generation,
			Segment: d.log.number, Offset: stone.Offset + headerSize, Digest: shard.Digest(crcs), CRCs: crcs}
		record.encode(blocks[headerSize : 2*headerSize])
		f, err := OS().Open(d.segmentPath(d.log.number), syscall.O_RDWR)
		must(t, err)
		must(t, writeFull(f, [][]byte{blocks}, d.log.pos))
		must(t, f.Close())

		r.open()
		present, missing := &stored, &added
		if genuine {
			present, missing = missing, present
		}
		r.mustCheck(present)
		r.wantState(missing, shard.StateMissing)
	}
}

func TestRecoveryRemovesASegmentWithoutAHeaderOnlyIfItIsEmpty(t *testing.T) {
	r := newRig(t, 1, nil)
	d := r.byID(1)
	r.crash()
	blank := make([]byte, headerSize)
	must(t, os.WriteFile(d.segmentPath(1), blank, 0o600))
	must(t, os.WriteFile(d.segmentPath(2), slices.Concat(blank, []byte("records")), 0o600))
	must(t, os.WriteFile(d.segmentPath(3), []byte("a damaged header"), 0o600))
	r.open()
	for number, setAside := range map[uint64]bool{1: false, 2: true, 3: true} {
		wantFile(t, d.segmentPath(number), false)
		wantFile(t, d.segmentPath(number)+".bad", setAside)
	}
}

func TestOpeningReportsDamageThatDropsShards(t *testing.T) {
	for name, c := range map[string]struct {
		at                  int64 // of a wrong byte, unless 0
		loseIndex, reported bool
	}{
		"an intact segment":        {0, true, false},
		"the segment's header":     {2000, true, true},
		"a record's header":        {headerSize + 70, true, true},
		"a record's cells":         {2*headerSize + 5, true, true},
		"a write that may be torn": {2*headerSize + 5, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			r, spec := newRig(t, 1, nil), specOf(1, shard.BlockSize)
			r.mustPut(spec)
			path := r.byID(1).segmentPath(1)
			r.crash()
			if c.at > 0 {
				data, err := os.ReadFile(path)
				must(t, err)
				data[c.at] ^= 1
				must(t, os.WriteFile(path, data, 0o600))
			}
			if c.loseIndex {
				must(t, os.RemoveAll(r.cfg.Drives[0].Path+"/index"))
			}
			r.open()
			if got := r.Damage(1); strings.Contains(got, path) != c.reported {
				t.Errorf("the damage is %q, expected a report: %t", got, c.reported)
			}
		})
	}
}

func TestRecoveryRemovesUnfinishedRepairsButNoUnknownFiles(t *testing.T) {
	r := newRig(t, 1, nil)
	r.crash()
	path := filepath.Join(shardDir(r.cfg.Drives[0].Path, 7), "saved")
	must(t, os.WriteFile(path, nil, 0o600))
	must(t, os.WriteFile(path+repairSuffix, nil, 0o600))
	r.open()
	wantFile(t, path, true)
	wantFile(t, path+repairSuffix, false)
}

// The process may have died before it synced the file, and a shard that is listed counts as durable.
func TestRecoveryAdoptsAFileOnlyAfterSyncingIt(t *testing.T) {
	for _, op := range []string{"fdatasync", "syncdir"} {
		t.Run(op, func(t *testing.T) {
			r, fs, _ := faultRig(t, nil)
			spec := specOf(1, shard.SegmentLimit)
			r.mustPut(spec)
			dir := filepath.Dir(r.state(&spec, false).Path)
			r.crash()
			fs.set(failOn(op, dir, syscall.EIO))
			r.open()
			if info, err := r.Stat(testCtx(t), spec.Ref, false); err == nil {
				t.Errorf("the shard is %v, expected the drive to be unavailable", info.State)
			}
			r.close()
			fs.set(nil)
			r.open()
			r.mustCheck(&spec)
		})
	}
}
