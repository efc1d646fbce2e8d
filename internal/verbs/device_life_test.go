package verbs

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"
)

var faultLinks = flag.Bool("fault-links", false, "also run tests that take the device's network interface down; for a machine of its own")

// resources counts the kernel's RDMA objects by kind; nil where the rdma tool is absent.
func resources(t testing.TB) map[string]any {
	out, err := exec.Command("rdma", "-j", "resource", "show").Output()
	if err != nil {
		t.Logf("no counts from the kernel: %v", err)
		return nil
	}
	var devices []map[string]any
	if err := json.Unmarshal(out, &devices); err != nil || len(devices) == 0 {
		t.Logf("no counts from the kernel: %v in %q", err, out)
		return nil
	}
	return devices[0]
}

func TestDeviceThousandConnectionsLeaveNothing(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	r := newRig(t)
	local := r.register(t, 0, 4096, AccessLocalWrite)
	before, stats := resources(t), r.lib.Stats()
	cycles := 1000
	if testing.Short() {
		cycles = 100
	}
	for i := range cycles {
		cq := must(r.dev.CreateCQ(16, i%r.dev.Limits().Vectors))(t)
		qp := must(r.pd.CreateQP(QPConfig{SendCQ: cq, RecvCQ: cq, SendWR: 4, RecvWR: 4, SendSGE: 1, RecvSGE: 1}))(t)
		mr := must(r.pd.Register(r.mem, 1<<20, 1<<16, AccessLocalWrite|AccessRemoteRead))(t)
		check(t, r.connect(qp, qp.Num(), AccessRemoteRead)) // to itself
		check(t, qp.PostRead(1, must(local.SGE(0, 64))(t), must(mr.Remote(0, 64))(t)))
		ctx, cancel := context.WithTimeout(context.Background(), deviceTestTimeout)
		buf := make([]Completion, 1)
		n, err := cq.Wait(ctx, buf)
		cancel()
		if check(t, err); n != 1 || buf[0].Err() != nil {
			t.Fatalf("cycle %d: %d completions, %v", i, n, buf[0].Err())
		}
		check(t, qp.Close())
		check(t, cq.Close())
		check(t, mr.Close())
	}
	if after := r.lib.Stats(); after != stats {
		t.Errorf("before %+v\nafter %+v", stats, after)
	}
	if after := resources(t); fmt.Sprint(before) != fmt.Sprint(after) {
		t.Errorf("the kernel counts\nbefore %v\nafter  %v", before, after)
	}
	fds := must(os.ReadDir("/proc/self/fd"))(t)
	if len(fds) > 40 {
		t.Errorf("%d descriptors are open", len(fds))
	}
}

func TestDeviceManyWaitersMissNoCompletion(t *testing.T) {
	r := newRig(t)
	local := r.register(t, 0, 4096, AccessLocalWrite|AccessRemoteRead)
	a, _ := r.pair(t, AccessRemoteRead)
	to, from := must(local.SGE(0, 64))(t), must(local.Remote(64, 64))(t)
	const total, waiters = 400, 4
	ctx, cancel := context.WithTimeout(context.Background(), deviceTestTimeout)
	defer cancel()
	done := make(chan uint64)
	var wg sync.WaitGroup
	for range waiters {
		wg.Go(func() {
			for buf := make([]Completion, 1); ; {
				n, err := r.cq.Wait(ctx, buf)
				if err != nil {
					if !errors.Is(err, context.Canceled) {
						t.Error(err)
					}
					return
				}
				for _, c := range buf[:n] {
					select {
					case done <- c.ID:
					case <-ctx.Done():
						return
					}
				}
			}
		})
	}
	seen := map[uint64]bool{}
	for next := 0; len(seen) < total; {
		for ; next < total && next-len(seen) < 3; next++ {
			check(t, a.PostRead(uint64(next), to, from))
		}
		select {
		case id := <-done:
			if seen[id] {
				t.Errorf("work request %d completed twice", id)
			}
			seen[id] = true
		case <-ctx.Done():
			t.Fatalf("%d of %d completions came", len(seen), total)
		}
	}
	cancel()
	wg.Wait()
}

// TestDeviceWaitSeesWhatCompletedJustBeforeTheArming makes the completion come between the poll and the arming, which no
// event tells of.
func TestDeviceWaitSeesWhatCompletedJustBeforeTheArming(t *testing.T) {
	r := newRig(t)
	mr := r.register(t, 0, 4096, AccessLocalWrite)
	watched := must(r.dev.CreateCQ(16, 0))(t)
	closeLater(t, watched)
	a := must(r.pd.CreateQP(QPConfig{SendCQ: r.cq, RecvCQ: r.cq, SendWR: 1, SendSGE: 1}))(t)
	closeLater(t, a)
	b := must(r.pd.CreateQP(QPConfig{SendCQ: watched, RecvCQ: watched, SendWR: 1, RecvWR: 1, SendSGE: 1, RecvSGE: 1}))(t)
	closeLater(t, b)
	check(t, r.connect(a, b.Num(), 0))
	check(t, r.connect(b, a.Num(), 0))
	must(b.PostRecv(RecvWR{ID: 9, Local: []SGE{must(mr.SGE(0, 64))(t)}}))(t)
	arm := watched.arm
	watched.arm = func() error {
		// The sender's completion comes with the acknowledgement, which the receiver sends after its own completion.
		must(a.Post(SendWR{ID: 1, Op: OpSend, Local: []SGE{must(mr.SGE(64, 64))(t)}}))(t)
		r.awaitGood(t, 1)
		return arm()
	}
	ctx, cancel := context.WithTimeout(context.Background(), deviceTestTimeout)
	defer cancel()
	buf := make([]Completion, 2)
	if n, err := watched.Wait(ctx, buf); err != nil || n != 1 || buf[0].ID != 9 {
		t.Errorf("%d completions, %v, first %+v", n, err, buf[0])
	}
}

// TestDeviceEventsNameTheQueueAndAreAcknowledged overruns a queue behind the package's back. Closing it afterwards
// would hang on an event that nobody acknowledged.
func TestDeviceEventsNameTheQueueAndAreAcknowledged(t *testing.T) {
	r := newRig(t)
	mr := r.register(t, 0, 4096, AccessLocalWrite|AccessRemoteRead)
	cq := must(r.dev.CreateCQ(2, 0))(t)
	cq.depth = 1024 // a lie, so that CreateQP does not refuse
	qp := must(r.pd.CreateQP(QPConfig{SendCQ: cq, RecvCQ: cq, SendWR: 64, SendSGE: 1}))(t)
	check(t, r.connect(qp, qp.Num(), AccessRemoteRead))
	for i := range 64 {
		if err := qp.PostRead(uint64(i), must(mr.SGE(0, 64))(t), must(mr.Remote(64, 64))(t)); err != nil {
			break // in error already
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), deviceTestTimeout)
	defer cancel()
	for {
		e := must(r.dev.NextEvent(ctx))(t)
		t.Log(e)
		if e.Type == EventCQError {
			if e.CQ != cq {
				t.Errorf("the event names %p, expected %p", e.CQ, cq)
			}
			break
		}
	}
	check(t, qp.Close())
	check(t, cq.Close())
}

func TestDeviceErrnoIsOfTheCallInEveryGoroutine(t *testing.T) {
	r := newRig(t)
	const goroutines, rounds = 64, 50
	var wg sync.WaitGroup
	for g := range goroutines {
		wg.Go(func() {
			b, err := r.lib.arena.get(sizeAsyncEvent)
			if err != nil {
				t.Error(err)
				return
			}
			defer r.lib.arena.put(b)
			for range rounds {
				var got, want errno
				switch g % 3 {
				case 0:
					want = unix.EAGAIN
					_, got = r.lib.withErrno(r.lib.sym.getAsyncEvent, r.dev.ptr, b.addr)
				case 1:
					want = unix.EINVAL
					_, got = r.lib.create(r.lib.sym.createCQ, r.dev.ptr, 1<<30, 0, 0, 0)
				case 2:
					want = unix.EFAULT // nothing is mapped there
					_, got = r.lib.create(r.lib.sym.regMR, r.pd.ptr, 1<<46, 4096, accessLocal)
				}
				if got != want {
					t.Errorf("errno %v, expected %v", got, want)
					return
				}
			}
		})
	}
	wg.Wait()
}

func TestDevicePostingAndClosingAtOnceIsSafe(t *testing.T) {
	r := newRig(t)
	local := r.register(t, 0, 4096, AccessLocalWrite)
	remote := r.register(t, 4096, 4096, AccessRemoteRead)
	for range 20 {
		cq := must(r.dev.CreateCQ(128, 0))(t)
		qp := must(r.pd.CreateQP(QPConfig{SendCQ: cq, RecvCQ: cq, SendWR: 128, SendSGE: 1}))(t)
		check(t, r.connect(qp, qp.Num(), AccessRemoteRead))
		from, to := must(remote.Remote(0, 64))(t), must(local.SGE(0, 64))(t)
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				for {
					err := qp.PostRead(1, to, from)
					if errors.Is(err, ErrClosed) {
						return
					}
					if err != nil && !errors.Is(err, ErrQueueFull) && !errors.Is(err, unix.EINVAL) {
						t.Error(err)
						return
					}
				}
			})
		}
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), deviceTestTimeout)
			defer cancel()
			for buf := make([]Completion, 32); ; {
				if _, err := cq.Wait(ctx, buf); errors.Is(err, ErrClosed) {
					return
				} else if err != nil {
					t.Error(err)
					return
				}
			}
		})
		for deadline := time.Now().Add(deviceTestTimeout); !posted(qp) && time.Now().Before(deadline); {
			time.Sleep(time.Millisecond)
		}
		check(t, qp.Fail())
		check(t, qp.Close())
		check(t, cq.Close())
		wg.Wait()
	}
}

// posted reports whether something was posted: a chain's first word in the block is its id.
func posted(q *QP) bool {
	q.send.mu.Lock()
	defer q.send.mu.Unlock()
	return q.send.mu.wrs.u64(wrID) != 0
}

func TestDeviceEventsTellOfTheLink(t *testing.T) {
	if !*faultLinks {
		t.Skip("takes a network interface down: run with -fault-links on a machine of its own")
	}
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	r := newRig(t)
	netdev := r.dev.Info().NetDevs[0]
	links := must(WatchLinks())(t)
	defer links.Close()
	ctx, cancel := context.WithTimeout(context.Background(), deviceTestTimeout)
	defer cancel()
	set := func(args ...string) {
		t.Helper()
		if out, err := exec.Command("ip", append([]string{"link", "set", netdev}, args...)...).CombinedOutput(); err != nil {
			t.Fatalf("ip link set %v: %v: %s", args, err, out)
		}
	}
	awaitEvent := func(want EventType) {
		t.Helper()
		for {
			e := must(r.dev.NextEvent(ctx))(t)
			t.Log(e)
			if e.Type == want {
				if e.Port != 1 && e.Type != EventGIDChange {
					t.Errorf("%+v, expected port 1", e)
				}
				return
			}
		}
	}
	awaitLink := func(what string, ok func(LinkChange) bool) {
		t.Helper()
		for {
			c := must(links.Next(ctx))(t)
			if c.Name == netdev && ok(c) {
				return
			}
			t.Logf("before %s: %+v", what, c)
		}
	}
	defer set("mtu", "4500", "up")
	set("down")
	awaitEvent(EventPortError)
	awaitLink("down", func(c LinkChange) bool { return c.Kind == LinkState && !c.Up })
	set("up")
	awaitEvent(EventPortActive)
	awaitLink("up", func(c LinkChange) bool { return c.Kind == LinkState && c.Up })
	set("mtu", "1500")
	awaitLink("MTU 1500", func(c LinkChange) bool { return c.MTU == 1500 })
	for deadline := time.Now().Add(deviceTestTimeout); must(r.dev.Port(1))(t).ActiveMTU != MTUOf(1500-80) && time.Now().Before(deadline); {
		time.Sleep(10 * time.Millisecond)
	}
	if got := must(r.dev.Port(1))(t).ActiveMTU; got.Bytes() != 1024 {
		t.Errorf("active MTU %d, expected 1024", got.Bytes())
	}
	set("mtu", "4500")
}

func TestDeviceNextEventEndsWithItsContext(t *testing.T) {
	r := newRig(t)
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
	defer cancel()
	for {
		e, err := r.dev.NextEvent(ctx)
		if errors.Is(err, context.DeadlineExceeded) {
			return
		}
		check(t, err)
		t.Log(e) // something that was under way
	}
}

const memlockChild = "VERBS_TEST_MEMLOCK_CHILD"

// TestDeviceMemlockTooSmallNamesTheLimit registers in a child without privileges and with 64 KiB to pin.
func TestDeviceMemlockTooSmallNamesTheLimit(t *testing.T) {
	if os.Getenv(memlockChild) != "" {
		registerTooMuch(t)
		return
	}
	loadForTest(t)
	if os.Getuid() != 0 {
		t.Skip("not root: cannot start a child of another user with a limit of its own")
	}
	cmd := exec.Command("/bin/sh", "-c", `ulimit -l 64 && cd / && exec "$0" -test.v -require-device -test.run '^TestDeviceMemlockTooSmallNamesTheLimit$'`, executableForAll(t))
	cmd.Env = append(os.Environ(), memlockChild+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	out, err := cmd.CombinedOutput()
	if t.Logf("%s", out); err != nil || !strings.Contains(string(out), "--- PASS") {
		t.Errorf("the child: %v", err)
	}
}

// executableForAll copies this test to where any user may run it: the folder that it was built in is often its owner's.
func executableForAll(t *testing.T) string {
	dir := must(os.MkdirTemp("", "verbs"))(t)
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	name := filepath.Join(dir, "verbs.test")
	err := os.Chmod(dir, 0o755)
	if err == nil {
		err = os.WriteFile(name, must(os.ReadFile(must(os.Executable())(t)))(t), 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	return name
}

func registerTooMuch(t *testing.T) {
	lib := loadForTest(t)
	dev := must(lib.Open(must(lib.Devices())(t)[0].Name))(t)
	closeLater(t, dev)
	pd := must(dev.AllocPD())(t)
	closeLater(t, pd)
	mem := must(NewMemory(MemoryConfig{Size: 4 << 20, NUMANode: -1}))(t)
	closeLater(t, mem)
	_, err := pd.Register(mem, 0, mem.Len(), AccessLocalWrite)
	t.Log(err)
	if !errors.Is(err, ErrMemlock) || !errors.Is(err, unix.ENOMEM) || !strings.Contains(err.Error(), "LimitMEMLOCK=infinity") || !strings.Contains(err.Error(), "65536") {
		t.Errorf("%v, expected the limit of 65536 bytes and what to set", err)
	}
	if err := CheckPinnable(4 << 20); !errors.Is(err, ErrMemlock) {
		t.Errorf("asking before: %v", err)
	}
	mr := must(pd.Register(mem, 0, 16<<10, AccessLocalWrite))(t)
	closeLater(t, mr)
	if m := must(ReadMemlock())(t); m.Limit != 64<<10 || m.Exempt || m.Pinned < 16<<10 {
		t.Errorf("%+v, expected a limit of 64 KiB with 16 KiB pinned", m)
	}
}
