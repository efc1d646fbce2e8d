package store

import (
	"bytes"
	"os"
	"testing"

	"objstore/internal/oerr"
	"objstore/shard"
)

func TestACheckedReadFindsDamageInEveryBlock(t *testing.T) {
	t.Run("file", func(t *testing.T) { damageEveryBlock(t, 3<<20+shard.Align) })
	t.Run("record", func(t *testing.T) { damageEveryBlock(t, 1<<20-shard.Align) })
}

func damageEveryBlock(t *testing.T, length uint64) {
	r, spec := directRig(t, nil, Limits{}), specOf(1, length)
	r.mustPut(spec)
	info := r.state(&spec, false)
	f, err := os.OpenFile(info.Path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	want := content(&spec)
	write := func(at uint64, p ...byte) {
		if _, err := f.WriteAt(p, headerSize+int64(info.Offset+at)); err != nil {
			t.Fatal(err)
		}
	}
	write(0, want...) // into the page cache
	req := shard.ReadRequest{Ref: spec.Ref, Offset: shard.BlockSize, Length: spec.Length - shard.BlockSize}
	got := make([]byte, req.Length)
	for at := uint64(7); at < spec.Length; at += shard.BlockSize {
		write(at, ^want[at])
		err := r.ReadChecked(testCtx(t), req, nil, got)
		if at < req.Offset && (err != nil || !bytes.Equal(got, want[req.Offset:])) {
			t.Fatalf("with damage outside the read: %v, or wrong bytes", err)
		} else if at >= req.Offset && !oerr.IsCorrupt(err) {
			t.Errorf("with damage at %d: %v", at, err)
		}
		write(at, want[at])
	}
}
