package tcp_test

import (
	"bytes"
	"math/rand/v2"
	"os"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
	"objstore/shard/internal/splice/splicetest"
	"objstore/shard/speed"
	"objstore/shard/store"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// storedShard returns a real store that holds one shard with this data.
func storedShard(t *testing.T, data []byte) (*store.Store, shard.Ref) {
	t.Helper()
	drive := store.DriveConfig{ID: 1, Incarnation: 1, UUID: ident.New(), Path: t.TempDir(), Reserve: -1, Ballast: -1, SegmentSize: 4 << 20}
	cfg := store.Config{Cluster: ident.New(), Drives: []store.DriveConfig{drive}}
	must(t, store.Format(nil, cfg.Cluster, drive))
	s, err := store.Open(cfg)
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	ref := shard.Ref{Drive: 1, Incarnation: 1, Epoch: 1, Blob: ident.New()}
	w, err := s.Create(t.Context(), shard.Spec{Ref: ref, K: 1, CellSize: 1 << 20, Length: uint64(len(data)), BodyLen: uint64(len(data)), Attempt: 1})
	must(t, err)
	must(t, w.Append(t.Context(), nil, data, shard.AppendCRCs(nil, ref.Blob, 0, 0, data)))
	_, err = w.Commit(t.Context())
	must(t, err)
	return s, ref
}

func TestPlaintextReadsOfAFileNeedNoBuffer(t *testing.T) {
	if os.Getpagesize() != shard.Align {
		t.Skip("with larger pages, a frame of 1 MiB does not fit in a pipe")
	}
	splicetest.NeedPipes(t, 1)
	data := make([]byte, 2<<20+300<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // never fails
	s, ref := storedShard(t, data)
	n := start(t, s, options{plain: true, spliced: speed.New(s)}) // wrapped as in a node
	n.pool.Close()                                                // any copy through a buffer now fails

	req, got := shard.ReadRequest{Ref: ref, Length: uint64(len(data))}, make([]byte, len(data))
	crcs, err := n.ep.Read(within(t, patience), req, nil, got)
	must(t, err)
	must(t, shard.CheckBlocks(ref.Blob, 0, 0, got, crcs))
	if !bytes.Equal(got, data) {
		t.Fatal("the shard came back changed")
	}

	// An error in the second frame must reach the client as the drive's error, not as a broken connection.
	info, err := s.Stat(t.Context(), ref, false)
	must(t, err)
	must(t, os.Truncate(info.Path, 3<<19))
	if _, err := n.ep.Read(within(t, patience), req, nil, got); !oerr.IsCorrupt(err) {
		t.Errorf("reading a truncated shard: got %v, want a corruption error", err)
	}
	if broken := n.client.Metrics().Broken; broken != 0 {
		t.Errorf("%d connections broke", broken)
	}
}
