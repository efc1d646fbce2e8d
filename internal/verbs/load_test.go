package verbs

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"objstore/internal/oerr"
)

// fakeSysfs writes files below a folder that stands for /sys. A path that ends in a slash is a folder.
func fakeSysfs(t testing.TB, files map[string]string) string {
	t.Helper()
	root := t.TempDir()
	for path, text := range files {
		full := filepath.Join(root, path)
		if strings.HasSuffix(path, "/") {
			check(t, os.MkdirAll(full, 0o755))
			continue
		}
		check(t, os.MkdirAll(filepath.Dir(full), 0o755))
		check(t, os.WriteFile(full, []byte(text), 0o644))
	}
	return root
}

func TestLoadTellsAnAbsentLibraryFromAnUnfitOne(t *testing.T) {
	if !built {
		t.Skip("built with the tag nordma")
	}
	for _, c := range []struct {
		soname string
		want   error
		text   string
	}{
		{"libibverbs-that-is-not-there.so.1", ErrLibraryAbsent, "libibverbs1"},
		{"libc.so.6", ErrLibraryTooOld, "ibv_open_device"},
	} {
		lib, err := load(c.soname, "/sys")
		if lib != nil || !errors.Is(err, c.want) || !oerr.Is(err, oerr.Unavailable) || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%s: %v, expected %v naming %s", c.soname, err, c.want, c.text)
		}
	}
}

func TestLoadWithoutTheLoaderSaysSo(t *testing.T) {
	if built {
		t.Skip("built without the tag nordma")
	}
	if _, err := Load(); !errors.Is(err, ErrBuiltWithout) || !oerr.Is(err, oerr.NotImplemented) {
		t.Errorf("%v, expected %v", err, ErrBuiltWithout)
	}
}

func TestAMissingDeviceIsExplainedByWhatTheKernelShows(t *testing.T) {
	for name, c := range map[string]struct {
		files map[string]string
		want  string
	}{
		"no subsystem":    {map[string]string{"class/net/": ""}, "no RDMA subsystem"},
		"no adapter":      {map[string]string{"class/infiniband/": ""}, "knows no RDMA adapter"},
		"no device nodes": {map[string]string{"class/infiniband/mlx5_0/": ""}, "mlx5_0, but the library found none"},
	} {
		if got := sysfs(fakeSysfs(t, c.files)).whyNoDevice(); !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, expected %q", name, got, c.want)
		}
	}
}

// TestErrnoIsOfTheCallInEveryGoroutine makes 64 goroutines fail in three ways at once and compares each error number.
// It calls the C library, so it needs no device.
func TestErrnoIsOfTheCallInEveryGoroutine(t *testing.T) {
	if !built {
		t.Skip("built with the tag nordma")
	}
	libc := must(openLibrary("libc.so.6"))(t)
	lib := &Library{}
	lib.sym.errnoLocation = symbol(libc, "__errno_location")
	read, mmap, madvise := symbol(libc, "read"), symbol(libc, "mmap"), symbol(libc, "madvise")
	var pipe [2]int
	check(t, unix.Pipe2(pipe[:], unix.O_NONBLOCK|unix.O_CLOEXEC))
	defer unix.Close(pipe[0])
	defer unix.Close(pipe[1])
	const goroutines, rounds = 64, 3000
	var wg sync.WaitGroup
	for g := range goroutines {
		wg.Go(func() {
			b, err := lib.arena.get(8)
			if err != nil {
				t.Error(err)
				return
			}
			defer lib.arena.put(b)
			wrong := 0
			for range rounds {
				var got, want errno
				switch g % 3 {
				case 0:
					want = unix.EAGAIN
					_, got = lib.withErrno(read, uintptr(pipe[0]), b.addr, 1)
				case 1:
					want = unix.ENOMEM
					_, got = lib.withErrno(mmap, 0, 1<<62, unix.PROT_READ, unix.MAP_PRIVATE|unix.MAP_ANON, ^uintptr(0), 0)
				case 2:
					want = unix.EINVAL
					_, got = lib.withErrno(madvise, b.addr+1, 1, 0)
				}
				if got != want {
					wrong++
				}
			}
			if wrong > 0 {
				t.Errorf("goroutine %d: %d of %d error numbers are another thread's", g, wrong, rounds)
			}
		})
	}
	wg.Wait()
}

func TestStatusUnderstandsEveryWayToReportAnError(t *testing.T) {
	if !built {
		t.Skip("built with the tag nordma")
	}
	libc := must(openLibrary("libc.so.6"))(t)
	lib := &Library{}
	lib.sym.errnoLocation = symbol(libc, "__errno_location")
	// labs returns what it is given when that is positive; close(-1) is −1 and errno.
	abs, closeFD := symbol(libc, "labs"), symbol(libc, "close")
	if got := lib.status(abs, 0); got != 0 {
		t.Errorf("0 is %v", got)
	}
	if got := lib.status(abs, uintptr(unix.ENOMEM)); got != unix.ENOMEM {
		t.Errorf("a positive number is %v", got)
	}
	if got := lib.status(closeFD, ^uintptr(0)); got != unix.EBADF {
		t.Errorf("−1 with errno is %v", got)
	}
	if got := code(abs, uintptr(unix.EINVAL)); got != unix.EINVAL {
		t.Errorf("a positive number is %v", got)
	}
	if _, got := lib.create(abs, 0); got != unix.EIO {
		t.Errorf("NULL without errno is %v", got)
	}
}

func TestArenaBlocksAreZeroedAndReused(t *testing.T) {
	var a arena
	seen := map[uintptr]bool{}
	var blocks []block
	for range chunkSize/blockSize + 1 {
		b := must(a.get(100))(t)
		if seen[b.addr] || b.addr%blockSize != 0 {
			t.Fatalf("block %#x was given twice or is not aligned", b.addr)
		}
		seen[b.addr] = true
		b.put64(8, ^uint64(0))
		blocks = append(blocks, b)
	}
	for _, b := range blocks {
		a.put(b)
	}
	for range blocks {
		b := must(a.get(blockSize))(t)
		if !seen[b.addr] || b.u64(8) != 0 {
			t.Fatalf("block %#x is new or not zero: %#x", b.addr, b.u64(8))
		}
	}
	large := must(a.get(blockSize + 1))(t)
	large.put32(blockSize-3, 1)
	a.put(large)
}

func TestKindsOfErrorNumbers(t *testing.T) {
	for e, want := range map[errno]oerr.Kind{
		unix.ENOMEM: oerr.Unavailable, unix.EINVAL: oerr.InvalidArgument, unix.EPERM: oerr.PermissionDenied,
		unix.EOPNOTSUPP: oerr.NotImplemented, unix.EDOM: oerr.Internal,
	} {
		if err := failed("test", e); !oerr.Is(err, want) || !errors.Is(err, e) {
			t.Errorf("%v: %v, expected %s", e, err, want)
		}
	}
	if failed("test", 0) != nil {
		t.Error("0 is an error")
	}
}

func TestWorkRequestsAreChainedInTheBlock(t *testing.T) {
	var lib Library
	var w queue
	check(t, w.init(&lib, sizeSendWR, 2))
	if w.batch*(sizeSendWR+2*sizeSGE) > batchRoom || w.batch < 2 {
		t.Fatalf("a batch of %d does not fit", w.batch)
	}
	b := w.mu.wrs
	for i := range w.batch {
		w.putSend(i, w.batch, &SendWR{ID: uint64(i), Op: OpWriteImm, Imm: 0x01020304, Remote: Remote{Addr: 5, Key: 6},
			Local: []SGE{{Addr: uint64(i), Length: 2, Key: 3}, {Addr: uint64(i) + 100, Length: 4, Key: 5}}})
	}
	at := b.addr
	for i := range w.batch {
		off := int(at - b.addr)
		sge := int(uintptr(b.u64(off+wrSGList)) - b.addr)
		if b.u64(off+wrID) != uint64(i) || b.u32(off+wrFlags) != flagSignaled || b.bytes()[off+wrImm] != 1 || b.u32(off+wrNumSGE) != 2 ||
			b.u64(sge) != uint64(i) || b.u64(sge+sizeSGE) != uint64(i)+100 || b.u32(sge+sizeSGE+sgeLKey) != 5 || b.u64(off+wrRemoteAddr) != 5 || b.u32(off+wrRKey) != 6 {
			t.Fatalf("work request %d is wrong: % x", i, b.bytes()[off:off+sizeSendWR])
		}
		at = uintptr(b.u64(off + wrNext))
	}
	if at != 0 {
		t.Error("the chain does not end")
	}
	if unsafe.Sizeof(uintptr(0)) != 8 {
		t.Error("pointers are not of 8 bytes")
	}
}

// BenchmarkCall is what one call into the library costs beyond what it does.
func BenchmarkCall(b *testing.B) {
	if !built {
		b.Skip("built with the tag nordma")
	}
	libc, err := openLibrary("libc.so.6")
	if err != nil {
		b.Fatal(err)
	}
	abs := symbol(libc, "labs")
	args := []uintptr{1}
	b.ReportAllocs()
	for b.Loop() {
		call(abs, args...)
	}
}
