package main

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"objstore/internal/test/benchprobe"
)

const (
	rawStreams    = 8
	rawFileBytes  = 128 << 20
	rawBlockBytes = 4 << 20
)

// driveSpeed is the throughput of the file system under the clusters, without any store.
type driveSpeed struct {
	WriteMiBPerS float64 `json:"write_mib_per_s"`
	ReadMiBPerS  float64 `json:"read_mib_per_s"`
}

// measureDrive writes and syncs rawStreams new files in parallel, with O_DIRECT. It then reads them with O_DIRECT and
// through the empty page cache, and reports the faster rate, because either method can win.
// fileBytes is a multiple of rawBlockBytes.
func measureDrive(parent string, fileBytes int) (speed driveSpeed, err error) {
	dir, err := os.MkdirTemp(parent, "raw-")
	if err != nil {
		return speed, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir), benchprobe.Sync(parent)) }()
	// O_DIRECT needs aligned memory, which mmap provides.
	buf, err := unix.Mmap(-1, 0, rawStreams*rawBlockBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return speed, err
	}
	defer func() { err = errors.Join(err, unix.Munmap(buf)) }()
	_ = unix.Madvise(buf, unix.MADV_HUGEPAGE) // optional: contiguous memory allows larger requests to the drive
	rand.Read(buf)
	if err := benchprobe.Sync(dir); err != nil {
		return speed, err
	}

	pass := func(flags int, transfer func(*os.File, []byte) (int, error)) (float64, error) {
		var g errgroup.Group
		start := time.Now()
		for i := range rawStreams {
			g.Go(func() error {
				f, err := os.OpenFile(filepath.Join(dir, strconv.Itoa(i)), flags, 0o600)
				if err != nil {
					return err
				}
				defer func() { _ = f.Close() }()
				for range fileBytes / rawBlockBytes {
					if _, err := transfer(f, buf[i*rawBlockBytes:][:rawBlockBytes]); err != nil {
						return err
					}
				}
				return f.Sync()
			})
		}
		err := g.Wait()
		return float64(rawStreams*fileBytes>>20) / time.Since(start).Seconds(), err
	}
	if speed.WriteMiBPerS, err = pass(os.O_WRONLY|os.O_CREATE|unix.O_DIRECT, (*os.File).Write); err != nil {
		return speed, err
	}
	for _, flags := range []int{os.O_RDONLY | unix.O_DIRECT, os.O_RDONLY} {
		rate, err := pass(flags, (*os.File).Read)
		if err != nil {
			return speed, err
		}
		speed.ReadMiBPerS = max(speed.ReadMiBPerS, rate)
	}
	return speed, nil
}

// evict removes the cluster's files from the page cache. Dirty pages stay, so call benchprobe.Sync first.
func (c *cluster) evict() error {
	for _, n := range c.Nodes {
		for _, dir := range n.Data {
			if err := benchprobe.Evict(dir); err != nil {
				return err
			}
		}
	}
	return nil
}
