package tcp_test

import (
	"bytes"
	"fmt"
	"sync"
	"testing"

	"objstore/shard"
)

func blockReads(n int) (reads []*shard.BatchRead) {
	for i := range uint64(n) {
		req := shard.ReadRequest{Ref: shard.Ref{Drive: 1}, Offset: i * shard.BlockSize, Length: 4096}
		reads = append(reads, &shard.BatchRead{ReadRequest: req, Dst: make([]byte, req.Length)})
	}
	return reads
}

func TestPipelinedReadsShareAConnectionAndWaitForDrivesTogether(t *testing.T) {
	for _, plain := range []bool{false, true} {
		drives, reads := newGatedDrives(), blockReads(120)
		n := start(t, drives, options{plain: plain})
		var wg sync.WaitGroup
		wg.Go(func() { n.ep.ReadBatch(t.Context(), reads) })
		drives.await(t, shard.BatchDepth)
		close(drives.open)
		wg.Wait()
		for i, r := range reads {
			if !bytes.HasPrefix(r.Dst, fmt.Append(nil, i)) {
				t.Fatalf("read %d got %q", i, r.Dst[:4])
			}
		}
		if c, s := n.client.Metrics(), n.server.Metrics(); c.Dials != 1 || c.Reads != 120 || s.Reads != 120 || c.BytesRead != 120*4096 {
			t.Errorf("plaintext %t: client %+v, server %+v", plain, c, s)
		}
	}
}
