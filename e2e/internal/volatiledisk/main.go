// Command volatiledisk simulates disks with a volatile write cache, for the power-loss test.
//
//	volatiledisk MOUNTPOINT STORE COUNT BYTES SEED
//
// It serves COUNT files, named from 0 up, through FUSE. Each is meant to back a loop device, which turns a cache flush
// into fsync. Flushed data is kept in the folder STORE. Commands are lines on standard input, each answered with "ok":
//
//	cut      All disks lose power at one instant. From here on, no write becomes durable and flushes block.
//	release  Flushes return without effect, so that killed processes can exit and file systems can be unmounted.
//	restore  The power is back. The disks hold what was durable at the cut. Files opened earlier return EIO.
//
// It is a process of its own because a process that waits for a disk which it serves itself cannot be killed.
package main

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/hanwen/go-fuse/v2/fs"
	"golang.org/x/sys/unix"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "volatiledisk:", err)
		os.Exit(1)
	}
}

func run() error {
	if len(os.Args) != 6 {
		return fmt.Errorf("usage: %s MOUNTPOINT STORE COUNT BYTES SEED", os.Args[0])
	}
	var count, size, seed uint64
	if _, err := fmt.Sscan(strings.Join(os.Args[3:], " "), &count, &size, &seed); err != nil {
		return fmt.Errorf("COUNT, BYTES and SEED must be numbers: %w", err)
	}
	p := &power{rnd: rand.New(rand.NewPCG(seed, 0))}
	for i := range int(count) {
		medium, err := os.Create(filepath.Join(os.Args[2], strconv.Itoa(i)))
		if err != nil {
			return err
		}
		if err := medium.Truncate(int64(size)); err != nil {
			return err
		}
		p.disks = append(p.disks, &disk{power: p, medium: medium, size: size, cache: map[int64][]byte{}})
	}
	root := &fs.Inode{}
	options := &fs.Options{DirectMountStrict: true, FsName: "volatiledisk", MaxWrite: 1 << 20, DisableSplice: true}
	if _, err := fs.Mount(os.Args[1], root, options); err != nil {
		return fmt.Errorf("mounting FUSE needs root and /dev/fuse: %w", err)
	}
	defer unix.Unmount(os.Args[1], unix.MNT_DETACH) //nolint:errcheck // the exit aborts the connection anyway
	p.attach(root)
	fmt.Println("ok")
	return serve(p)
}

// serve runs commands until standard input ends.
func serve(p *power) error {
	in := bufio.NewScanner(os.Stdin)
	for in.Scan() {
		switch in.Text() {
		case "cut":
			if err := p.cut(); err != nil {
				return err
			}
		case "release":
			close(p.off)
		case "restore":
			p.restore()
		default:
			return fmt.Errorf("unknown command %q", in.Text())
		}
		fmt.Println("ok")
	}
	return in.Err()
}
