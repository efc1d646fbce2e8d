package modeltime

import (
	"hash/maphash"
	"os"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The model's costs. scripts/bench/README.md says which are assumed and which are measured.
const (
	Message      = 30 * time.Microsecond  // a TCP message between nodes, one way
	DriveLatency = 100 * time.Microsecond // of a read, write or sync, apart from its bytes
	Drives       = 12                     // for which a node's one real drive stands

	// Bytes per nanosecond, which is GB/s.
	driveReadRate  = 6
	driveWriteRate = 3
	checksumRate   = 10 // CRC32C on one core
	cipherRate     = 5  // AES-GCM on one core

	registration   = 100 * time.Microsecond // apart from its pages
	pinResidentGiB = 20 * time.Millisecond
	pinNewGiB      = 580 * time.Millisecond // the kernel must allocate and clear these pages
)

var (
	driveSeed = maphash.MakeSeed()
	drives    [Drives]struct {
		sync.Mutex
		busyUntil time.Time
	}
)

// Read waits for a shard's drive to read that many bytes, and for a core to verify them.
func Read(shard string, bytes int) {
	Delay(occupy(shard, time.Duration(bytes/driveReadRate)) + time.Duration(bytes/checksumRate))
}

// Write waits for a shard's drive to write the buffers.
func Write(shard string, bufs [][]byte) {
	bytes := 0
	for _, b := range bufs {
		bytes += len(b)
	}
	Delay(occupy(shard, time.Duration(bytes/driveWriteRate)))
}

// occupy queues a transfer at the shard's drive, and returns the time until it is complete.
// A drive moves the bytes of one request at a time, but their latencies overlap.
func occupy(shard string, transfer time.Duration) time.Duration {
	if !stepped() {
		return 0
	}
	drive, now := &drives[maphash.String(driveSeed, shard)%Drives], time.Now()
	drive.Lock()
	defer drive.Unlock()
	wait := max(drive.busyUntil.Sub(now), 0) + transfer
	drive.busyUntil = now.Add(wait)
	return wait + DriveLatency
}

// Cipher waits for as long as one core needs to encrypt or decrypt that many bytes.
func Cipher(bytes int) { Delay(time.Duration(bytes / cipherRate)) }

// Pin waits for as long as the kernel needs to register memory. Pages that the process has never
// touched cost far more than the others.
func Pin(addr uintptr, bytes int) {
	if !stepped() {
		return
	}
	page := os.Getpagesize()
	skew := addr % uintptr(page)
	pages := make([]byte, (int(skew)+bytes+page-1)/page)
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, addr-skew, uintptr(len(pages)*page), uintptr(unsafe.Pointer(&pages[0])))
	if errno != 0 {
		panic(errno)
	}
	var perGiB time.Duration
	for _, state := range pages {
		if state&1 != 0 {
			perGiB += pinResidentGiB
		} else {
			perGiB += pinNewGiB
		}
	}
	Delay(registration + perGiB/time.Duration((1<<30)/page))
}
