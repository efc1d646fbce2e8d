package rdmadev

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/verbs"
	"objstore/shard/adapter"
)

const (
	poll  = 7 * time.Second
	grace = 10 * time.Second
	long  = 10 * adapter.MaxPause // after which every retry has had its turn
)

var errBroken = errors.New("broken")

// host is a library with one adapter, and the transport that uses it. The transports' own tests
// run the Supervisor on the emulated device.
type host struct {
	*Supervisor[*Device]
	events chan verbs.AsyncEvent
	stop   func() error // ends Run, and closes the Supervisor

	mu    sync.Mutex
	calls []string
	fails map[string]error // by call
}

func (h *host) call(name string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.calls = append(h.calls, name)
	return h.fails[name]
}

func (h *host) fail(call string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.fails[call] = err
}

// after lets time pass, and returns the calls since the last after.
func (h *host) after(d time.Duration) []string {
	synctest.Sleep(d)
	h.mu.Lock()
	defer h.mu.Unlock()
	calls := h.calls
	h.calls = nil
	return calls
}

func (h *host) crash() { h.events <- verbs.AsyncEvent{Type: verbs.EventDeviceFatal} }

type library struct {
	adapter.Opener
	h *host
}

func (l library) Open(string) (adapter.Device, error) { return fakeDevice{h: l.h}, l.h.call("open") }

type fakeDevice struct {
	adapter.Device
	h *host
}

func (d fakeDevice) Close() error { return d.h.call("close device") }

func (d fakeDevice) AllocDomain() (adapter.Domain, error) {
	return resource{h: d.h, name: "domain"}, d.h.call("alloc")
}

func (d fakeDevice) NextEvent(ctx context.Context) (verbs.AsyncEvent, error) {
	select {
	case e := <-d.h.events:
		return e, nil
	case <-ctx.Done():
		return verbs.AsyncEvent{}, ctx.Err()
	}
}

type resource struct {
	adapter.Domain
	h    *host
	name string
}

func (r resource) Close() error { return r.h.call("close " + r.name) }

// inBubble runs a test on an open device with the queues q1 and q2 and the regions r1 and r2.
func inBubble(t *testing.T, test func(t *testing.T, h *host, d *Device)) {
	synctest.Test(t, func(t *testing.T) {
		h := &host{events: make(chan verbs.AsyncEvent), fails: map[string]error{}}
		h.Supervisor = New(Config[*Device]{
			Library: library{h: h}, Name: "fake0:1", Poll: poll, Grace: grace,
			Wrap: func(d *Device) *Device { return d },
			Setup: func(d *Device) error {
				for _, n := range []string{"1", "2"} {
					d.Own(Regions, resource{h: h, name: "r" + n})
					d.Own(Queues, resource{h: h, name: "q" + n})
				}
				return h.call("setup")
			},
			Check:     func(*Device) { _ = h.call("check") },
			Stop:      func(*Device, error) { _ = h.call("stop") },
			OnFailure: func(error) { _ = h.call("failure") },
			OnStuck:   func(error) { _ = h.call("stuck") },
		})
		d, err := h.Open()
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		var run sync.WaitGroup
		run.Go(func() { h.Run(ctx) })
		h.stop = func() error {
			cancel()
			run.Wait()
			return h.Close()
		}
		defer func() { _ = h.stop() }() // some tests leave a device stuck
		h.after(0)
		test(t, h, d)
	})
}

func expect(t *testing.T, calls []string, want string) {
	t.Helper()
	if got := strings.Join(calls, ", "); got != want {
		t.Errorf("calls: %s\nexpected: %s", got, want)
	}
}

func hold(t *testing.T, d *Device) *Hold {
	t.Helper()
	h, err := d.Hold()
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func (h *host) expectDown(t *testing.T, says string) {
	t.Helper()
	if _, err := h.Current(); !strings.Contains(fmt.Sprint(err), says) {
		t.Errorf("the device is down for %v, expected %q", err, says)
	}
}

const closeEverything = "close q1, close q2, close r1, close r2, close domain, close device"

func TestThePortIsCheckedAfterEventsOnRequestAndRegularly(t *testing.T) {
	inBubble(t, func(t *testing.T, h *host, _ *Device) {
		h.events <- verbs.AsyncEvent{Type: verbs.EventLIDChange}
		expect(t, h.after(0), "check")
		h.Recheck()
		expect(t, h.after(0), "check")
		expect(t, h.after(2*poll), "check, check")
	})
}

func TestAFailedDeviceIsClosedAndReopenedAfterGrowingPauses(t *testing.T) {
	inBubble(t, func(t *testing.T, h *host, d *Device) {
		h.fail("open", errBroken)
		h.crash()
		expect(t, h.after(0), "failure, stop, "+closeEverything)
		if _, err := d.Hold(); err == nil || !errors.Is(context.Cause(d.Context()), err) {
			t.Errorf("holding the failed device: %v; its context: %v", err, d.Context().Err())
		}
		expect(t, h.after(adapter.FirstPause), "open")
		h.expectDown(t, "broken")
		h.fail("open", nil)
		expect(t, h.after(2*adapter.FirstPause-1), "")
		expect(t, h.after(1), "open, alloc, setup, check")
		if failures, reopened := h.Counts(); failures != 1 || reopened != 1 {
			t.Errorf("%d failures and %d reopened, expected one each", failures, reopened)
		}
		if err := h.stop(); err != nil {
			t.Error(err)
		}
		expect(t, h.after(0), closeEverything)
	})
}

func TestADeviceIsNeitherClosedNorReplacedWhileATransferHoldsIt(t *testing.T) {
	inBubble(t, func(t *testing.T, h *host, d *Device) {
		transfer, stuck := hold(t, d), hold(t, d)
		h.crash()
		stuck.Quarantine(errBroken)
		stuck.Quarantine(errBroken) // a retry must not count for the transfer
		expect(t, h.after(grace), "failure, stop, stuck")
		expect(t, slices.Compact(h.after(long)), "stop")
		h.expectDown(t, "has not ended")
		stuck.Release()
		expect(t, slices.Compact(h.after(long)), "stop")
		transfer.Release()
		if calls := h.after(long); !slices.Contains(calls, "close device") || !slices.Contains(calls, "open") {
			t.Errorf("calls after the transfer: %v", calls)
		}
	})
}

func TestADeviceWithQuarantinedMemoryIsReplacedButNotClosed(t *testing.T) {
	inBubble(t, func(t *testing.T, h *host, d *Device) {
		hold(t, d).Quarantine(errBroken)
		h.crash()
		expect(t, slices.Compact(h.after(long)), "failure, stop, stuck, open, alloc, setup, check")
		if err := h.stop(); !errors.Is(err, errBroken) || !strings.Contains(err.Error(), "fake0:1 could not be closed") {
			t.Errorf("closed with %v, expected the port and the cause", err)
		}
		expect(t, h.after(0), closeEverything) // of the new device alone
	})
}

func TestUnclosedDevicesAreBounded(t *testing.T) {
	for _, failing := range []string{"alloc", "setup"} {
		inBubble(t, func(t *testing.T, h *host, _ *Device) {
			h.fail("close device", errBroken)
			h.fail(failing, errBroken)
			h.crash()
			h.after(long)
			h.expectDown(t, "restart the node")
			if n := len(h.Unclosed()); n != adapter.MaxUnclosed+1 {
				t.Errorf("%s fails: %d devices are open", failing, n)
			}
			h.fail("close device", nil)
			h.fail(failing, nil)
			h.after(long)
			if _, err := h.Current(); err != nil || len(h.Unclosed()) != 0 {
				t.Errorf("%s works again: %v, with %d unclosed", failing, err, len(h.Unclosed()))
			}
		})
	}
}

func TestClosingContinuesAfterAnErrorButKeepsMemoryThatAQueueCanAccess(t *testing.T) {
	for _, c := range []struct {
		fails       string
		err         error
		first, then string
	}{
		{"close q1", errBroken, "close q1, close q2", "close q1, close r1, close r2, close domain, close device"},
		{"close r1", errBroken, "close q1, close q2, close r1, close r2", "close r1, close domain, close device"},
		{"close r1", verbs.ErrStuck, "close q1, close q2, close r1", "close r2, close r1, close domain, close device"},
	} {
		inBubble(t, func(t *testing.T, h *host, _ *Device) {
			h.fail(c.fails, c.err)
			if err := h.stop(); !errors.Is(err, c.err) {
				t.Errorf("closed with %v, expected %v", err, c.err)
			}
			expect(t, h.after(0), c.first)
			h.fail(c.fails, nil)
			if err := h.Close(); err != nil {
				t.Error(err)
			}
			expect(t, h.after(0), c.then)
		})
	}
}
