// Package modeltime puts a Go program on the fabric's clock (see double.Clock), and provides the
// delays that stand for work which takes no time on that clock. Only the overlay of
// scripts/bench-model imports it, and it links only with -checklinkname=0.
package modeltime

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"
	_ "unsafe" // for go:linkname

	"github.com/ebitengine/purego"
	"golang.org/x/sys/unix"
)

const step = 10 * time.Microsecond // modelStep in e2e/s3rdma

// The runtime reads every time through this pointer, so replacing it misses no timer or deadline.
//
//go:linkname clockGettime runtime.vdsoClockgettimeSym
var clockGettime uintptr

type sleeper struct {
	until time.Time
	wake  chan struct{}
}

var (
	steppedFunc uintptr
	mu          sync.Mutex
	sleepers    []sleeper
	added       = make(chan struct{}, 1)
)

func init() {
	attach, err := purego.Dlsym(purego.RTLD_DEFAULT, "fabric_clock_attach")
	if err != nil {
		return // the process has no emulated device
	}
	purego.SyscallN(attach)
	steppedFunc = must(purego.Dlsym(purego.RTLD_DEFAULT, "fabric_clock_stepped"))
	clockGettime = must(purego.Dlsym(purego.RTLD_DEFAULT, "fabric_clock_gettime"))
	go wakeSleepers()
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func stepped() bool {
	if steppedFunc == 0 {
		return false
	}
	result, _, _ := purego.SyscallN(steppedFunc)
	return int32(result) != 0
}

// Delay waits for d if the clock is stepped. It rounds to whole steps at random, so that the mean
// is d. Go's own timers would not do, because the runtime polls them only once a millisecond.
func Delay(d time.Duration) {
	if d = (d + rand.N(step)).Truncate(step); d == 0 || !stepped() {
		return
	}
	s := sleeper{time.Now().Add(d), make(chan struct{})}
	mu.Lock()
	sleepers = append(sleepers, s)
	mu.Unlock()
	select {
	case added <- struct{}{}:
	default:
	}
	<-s.wake
}

// wakeSleepers watches the clock for as long as the process lives, but only while it has sleepers.
func wakeSleepers() {
	fd := must(unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC))
	steps, events := os.NewFile(uintptr(fd), "clock"), make([]byte, 4096)
	must(unix.InotifyAddWatch(fd, filepath.Join(os.Getenv("RDMA_DOUBLE_DIR"), "clock"), unix.IN_MODIFY))
	for range added {
		for wakeDue() > 0 {
			must(steps.Read(events))
		}
	}
}

func wakeDue() (left int) {
	now, resumed := time.Now(), !stepped()
	mu.Lock()
	defer mu.Unlock()
	sleepers = slices.DeleteFunc(sleepers, func(s sleeper) bool {
		due := resumed || !now.Before(s.until)
		if due {
			close(s.wake)
		}
		return due
	})
	return len(sleepers)
}
