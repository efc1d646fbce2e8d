package metadata

import (
	"bytes"
	"maps"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata/host/hosttest"
)

// expectStop checks that a replica stops at data without a write, and that a leader does not propose it.
func expectStop(t *testing.T, data []byte) {
	t.Helper()
	store := hosttest.NewRows()
	g := newGroup(t, store)
	before := store.Dump()
	if _, err := g.m.Apply(store, 1, 2, data); !oerr.Is(err, oerr.NotImplemented) {
		t.Errorf("apply %x: got %v, want NotImplemented", data, err)
	}
	if err := CheckSupported(data); !oerr.Is(err, oerr.NotImplemented) {
		t.Errorf("check %x: got %v, want NotImplemented", data, err)
	}
	if r := mustApply(t, g.m, store, 2, g.m.Stamp(data, 1)); r.Code == 0 {
		t.Errorf("stamped %x was accepted", data)
	}
	if !maps.Equal(before, store.Dump()) {
		t.Errorf("%x changed rows", data)
	}
}

func TestAnUnknownOpOrVersionStopsTheReplica(t *testing.T) {
	known := map[[2]byte]bool{}
	for _, c := range oneOfEach() {
		known[[2]byte(c.Append(nil))] = true
	}
	for version := range byte(originVersion + 2) {
		for op := range 256 {
			data := (&Command{Op: Op(op)}).Append(nil)
			data[0] = version
			if !known[[2]byte(data)] {
				expectStop(t, data)
			} else if err := CheckSupported(data); err != nil {
				t.Errorf("op %d, version %d: %v", op, version, err)
			}
		}
	}
	expectStop(t, []byte{9})
}

// firstDifference returns the position of the first byte in which a and b differ.
func firstDifference(a, b []byte) int {
	i := 0
	for a[i] == b[i] {
		i++
	}
	return i
}

func TestAnUnknownFlagStopsTheReplica(t *testing.T) {
	// The commands of a pair differ first in the flags byte.
	firstUnknown := []int{7, 4, 3} // of each pair's flags; rows alone may have bit 3 of a version
	for i, pair := range [][2]Command{
		{{Op: OpPut, Version: &Version{}}, {Op: OpPut, Version: &Version{Inline: true}}},
		{{Op: OpPutPart, Part: &Part{}}, {Op: OpPutPart, Part: &Part{Blob: sampleBlob()}}},
		{{Op: OpCreateUpload, Upload: &Upload{Done: &UploadDone{}}}, {Op: OpCreateUpload, Upload: &Upload{Done: &UploadDone{Checksum: &Checksum{}}}}},
	} {
		for bit := firstUnknown[i]; bit < 8; bit++ {
			data := pair[0].Append(nil)
			data[firstDifference(data, pair[1].Append(nil))] = 1 << bit
			expectStop(t, data)
		}
	}
}

func TestANewerRowStopsApplyAndFailsQueries(t *testing.T) {
	store := hosttest.NewRows()
	g := newGroup(t, store)
	x, upload := g.blob(1), testID('U', 1)
	put := g.big("k", x)
	g.must(put)
	g.must(&Command{Op: OpCreateUpload, Key: "k", Upload: &Upload{ID: upload}})
	g.must(&Command{Op: OpPutPart, Key: "k", UploadID: upload, Part: &Part{Number: 1}})
	k := keys{prefix: spanPrefix(bucketA, "")}
	remove, abort := &Command{Op: OpDelete, Key: "k"}, &Command{Op: OpAbortUpload, Key: "k", UploadID: upload}
	report := &Command{Op: OpReportBad, Reports: []Report{{Key: "k", Blob: x.ID}}}
	for _, c := range []struct {
		row     string
		key     []byte
		bytes   int // the version, and the flags if the row has them
		command *Command
		query   QueryOp
	}{
		{"s", spanKey(bucketA, ""), 1, remove, QueryGet},
		{"l", bytes.Clone(k.current("k")), 2, remove, QueryList},
		{"l", bytes.Clone(k.current("k")), 2, remove, QueryGet},
		{"v", bytes.Clone(k.version("k", 1)), 2, remove, QueryGet},
		{"u", bytes.Clone(k.upload("k", upload)), 1, abort, QueryUpload},
		{"p", bytes.Clone(k.numbered(tagPart, upload, 1)), 2, abort, QueryParts},
		{"b", bytes.Clone(k.byID(tagBlob, x.ID)), 1, report, QueryBlobs},
		{"r", bytes.Clone(k.repair(1, x.ID, 0)), 1, report, QueryRepair},
		{"q", dedupKey(nil, 0, put.RequestID), 1, put, 0},
	} {
		for at := range c.bytes {
			rows := store.Clone()
			value := []byte(rows.Dump()[string(c.key)])
			value[at] |= 0x80
			if err := rows.Set(c.key, value); err != nil {
				t.Fatal(err)
			}
			if c.query != 0 {
				q := &Query{Op: c.query, Bucket: bucketA, Generation: 7, Key: "k", UploadID: upload, Max: 9, Blobs: []ident.ID{x.ID}}
				if _, err := Ask(rows, q); !oerr.IsCorrupt(err) {
					t.Errorf("%s row, byte %d: query %d: got %v, want Corrupt", c.row, at, c.query, err)
				}
			}
			// A Corrupt mark would make the node discard a sound replica.
			if _, err := g.m.Apply(rows, 1, 100, g.fill(c.command).Append(nil)); !oerr.Is(err, oerr.NotImplemented) || oerr.IsCorrupt(err) {
				t.Errorf("%s row, byte %d: apply: got %v, want NotImplemented", c.row, at, err)
			}
		}
	}
}
