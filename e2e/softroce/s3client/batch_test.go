package s3client

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"objstore/client"
	"objstore/internal/test/must"
	"objstore/internal/test/testrand"
	"objstore/internal/test/testwait"
)

// batch scatters inline and sharded bodies into unaligned memory, twice over one connection.
func (n *node) batch(t *testing.T) {
	body := testrand.Bytes(1<<20+5, testrand.Seed(t))
	n.put(t, "batch-small", body[:100])
	n.put(t, "batch-large", body)
	c, memory := n.client(t, false), make([]byte, 2<<20)
	whole, err := c.Register(memory[3:])
	must.Succeed(t, err)
	defer func() { must.Succeed(t, whole.Close()) }()
	b, err := whole.Slice(7, len(memory)-10)
	must.Succeed(t, err)
	entries := []client.BatchEntry{
		{Key: "batch-small", At: new(6400)}, {Key: "never"}, {Key: "batch-large"},
		{Key: "batch-large", Offset: 9, Length: 5000, At: new(1)},
	}
	want := make([]byte, len(memory))
	total := copy(want[10+6400:], body[:100]) + copy(want[10+6528:], body) + copy(want[10+1:], body[9:5009])
	for range 2 {
		clear(memory)
		var results []client.BatchResult
		res, err := inTime(t, func() (res client.Result, err error) {
			results, res, err = c.GetBatch(testwait.Context(t, moveLimit), "bucket", entries, b)
			return res, err
		})
		if err != nil || !res.RDMA || res.Bytes != int64(total) || results[1].Err == nil || !bytes.Equal(memory, want) {
			t.Fatalf("%+v, %+v, %v; the memory is as expected: %t", results, res, err, bytes.Equal(memory, want))
		}
	}
}

// readOnlySlices needs the real kernel, which refuses to pin a read-only mapping for writing.
func (n *node) readOnlySlices(t *testing.T) {
	const slices, size = 3, 100_001
	body, path := testrand.Bytes(slices*size, testrand.Seed(t)), filepath.Join(t.TempDir(), "file")
	must.Succeed(t, os.WriteFile(path, body, 0o600))
	file, err := os.Open(path)
	must.Succeed(t, err)
	defer file.Close()
	mapped, err := syscall.Mmap(int(file.Fd()), 0, len(body), syscall.PROT_READ, syscall.MAP_PRIVATE)
	must.Succeed(t, err)
	defer func() { must.Succeed(t, syscall.Munmap(mapped)) }()
	c := n.client(t, false)
	b, err := c.RegisterReadOnly(mapped)
	must.Succeed(t, err)
	defer func() { must.Succeed(t, b.Close()) }()
	var g errgroup.Group
	for i := range slices {
		part, err := b.Slice(i*size, size)
		must.Succeed(t, err)
		g.Go(func() error { // the node verifies the checksum
			res, err := inTime(t, func() (client.Result, error) {
				return c.Put(testwait.Context(t, moveLimit), "bucket", fmt.Sprint("mapped-", i), part, size)
			})
			if err == nil && !res.RDMA {
				err = errors.New("declined: " + res.Declined)
			}
			return err
		})
	}
	must.Succeed(t, g.Wait())
}
