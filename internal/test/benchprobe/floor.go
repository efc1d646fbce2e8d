package benchprobe

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"objstore/internal/base/hash/crc32c"
)

const (
	floorReadBytes = 1 << 20
	floorPasses    = 4
)

// Floor is the CPU time of one read and one CRC32C pass, in seconds per GiB. A store that verifies
// what it serves does at least this work.
type Floor struct {
	Direct float64 // with O_DIRECT
	Cached float64 // from the page cache
}

// MeasureFloor measures the Floor on a temporary file of fileMiB in dir.
func MeasureFloor(dir string, fileMiB int) (floor Floor, err error) {
	cached, err := os.CreateTemp(dir, "floor-")
	if err != nil {
		return floor, err
	}
	defer func() { err = errors.Join(err, cached.Close(), os.Remove(cached.Name())) }()
	direct, err := os.OpenFile(cached.Name(), os.O_RDWR|unix.O_DIRECT, 0)
	if err != nil {
		return floor, err
	}
	defer func() { err = errors.Join(err, direct.Close()) }()
	// Like a node's buffers, this one is aligned and, if the kernel agrees, in a huge page.
	memory, err := unix.Mmap(-1, 0, 2<<20, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return floor, err
	}
	defer func() { err = errors.Join(err, unix.Munmap(memory)) }()
	_ = unix.Madvise(memory, unix.MADV_HUGEPAGE)
	buf := memory[:floorReadBytes]
	rand.Read(buf)
	for range fileMiB {
		if _, err := direct.Write(buf); err != nil {
			return floor, err
		}
	}
	if floor.Direct, err = readCost(direct, buf, fileMiB, floorPasses); err != nil {
		return floor, err
	}
	if _, err := readCost(cached, buf, fileMiB, 1); err != nil { // fills the page cache
		return floor, err
	}
	floor.Cached, err = readCost(cached, buf, fileMiB, floorPasses)
	return floor, err
}

// readCost reads and checks a file of identical blocks, which buf holds. It returns this thread's
// CPU seconds per GiB.
func readCost(f *os.File, buf []byte, blocks, passes int) (float64, error) {
	want := crc32c.Update(0, buf)
	seconds, err := ThreadSeconds(func() error {
		for i := range blocks * passes {
			if _, err := f.ReadAt(buf, int64(i%blocks)*floorReadBytes); err != nil {
				return err
			}
			if crc32c.Update(0, buf) != want {
				return fmt.Errorf("%s: block %d has a wrong checksum", f.Name(), i%blocks)
			}
		}
		return nil
	})
	return seconds / (float64(blocks*passes) * floorReadBytes / (1 << 30)), err
}
