package adapter

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/verbs"
	"objstore/internal/verbs/rdmaport"
)

func TestPausesGrowUntilADeviceHasServedForAWhile(t *testing.T) {
	now := time.Unix(1_000_000, 0)
	var p Pace
	for i, want := range []time.Duration{2, 4, 8, 16, 32, 60, 60} {
		if got := p.Next(now); got != want*time.Second {
			t.Errorf("pause %d is %v, expected %d s", i, got, want)
		}
	}
	p.Opened(now)
	if got := p.Next(now.Add(Steady - 1)); got != MaxPause {
		t.Errorf("after a device that failed again soon the pause is %v, expected %v", got, MaxPause)
	}
	p.Opened(now)
	if got := p.Next(now.Add(Steady)); got != FirstPause {
		t.Errorf("after a device that served the pause is %v, expected %v", got, FirstPause)
	}
}

func TestAddressesAreThoseOthersCanReachIPv4First(t *testing.T) {
	entry := func(i int, addr string, kind verbs.GIDType) verbs.GIDEntry {
		return verbs.GIDEntry{Index: i, Type: kind, GID: verbs.GIDFromAddr(netip.MustParseAddr(addr))}
	}
	table := []verbs.GIDEntry{entry(0, "fe80::1", verbs.GIDTypeRoCEv2), entry(1, "fd00::1", verbs.GIDTypeRoCEv2), entry(2, "10.0.0.1", verbs.GIDTypeRoCEv1),
		{Index: 3, Type: verbs.GIDTypeRoCEv2}, entry(4, "10.0.0.1", verbs.GIDTypeRoCEv2), entry(5, "fe80::2", verbs.GIDTypeIB)}
	for _, c := range []struct {
		kind verbs.GIDType
		want []int
	}{{verbs.GIDTypeRoCEv2, []int{4, 1}}, {verbs.GIDTypeIB, []int{5}}} {
		got := rdmaport.Usable(table, c.kind, netip.Addr{})
		if len(got) != len(c.want) {
			t.Fatalf("%v: %v; expected entries %v", c.kind, got, c.want)
		}
		for i := range got {
			if got[i].Index != c.want[i] {
				t.Errorf("%v: entry %d is %v, expected number %d", c.kind, i, got[i], c.want[i])
			}
		}
	}
	if got := rdmaport.Usable(table[:1], verbs.GIDTypeRoCEv2, netip.Addr{}); len(got) > 0 {
		t.Errorf("no address but a link-local one: %v", got)
	}
}

type given struct {
	unused chan struct{}
	fails  int // times that closing does
	closed int // calls
}

var errBroken = errors.New("broken")

func (g *given) Unused() <-chan struct{} { return g.unused }

func (g *given) Close() error {
	if g.closed++; g.closed <= g.fails {
		return errBroken
	}
	return nil
}

func TestWhatIsInUseOrDoesNotCloseIsKept(t *testing.T) {
	never, free := make(chan struct{}), make(chan struct{})
	close(free)
	used, gone, stuck := &given{unused: never}, &given{unused: free}, &given{unused: free, fails: 2}
	u := NewUnclosed[*given]()
	u.Add(used)
	u.Add(gone)
	if err := u.Abandon(stuck); !errors.Is(err, errBroken) {
		t.Errorf("a device that does not close was abandoned with %v", err)
	}
	err := u.Close()
	if still := u.List(); len(still) != 2 || still[0] != used || still[1] != stuck || !errors.Is(err, errBroken) || !errors.Is(err, errInUse) {
		t.Errorf("%d are left, %v", len(still), err)
	}
	if used.closed != 0 || gone.closed != 1 || stuck.closed != 2 {
		t.Errorf("closed %d, %d, %d times", used.closed, gone.closed, stuck.closed)
	}
	if err := u.Abandon(&given{unused: free}); err != nil || u.Len() != 2 {
		t.Errorf("%d are left after one that closes at once, %v", u.Len(), err)
	}
}

func TestAnotherDeviceIsRefusedBesideTooMany(t *testing.T) {
	u := NewUnclosed[*given]()
	for range MaxUnclosed {
		u.Add(&given{})
	}
	if err := u.Full(); err != nil {
		t.Errorf("beside %d: %v", u.Len(), err)
	}
	u.Add(&given{})
	if err := u.Full(); err == nil || !strings.Contains(err.Error(), "restart the node") {
		t.Errorf("beside %d: %v", u.Len(), err)
	}
}

func TestClosingIsTriedUntilItIsDoneAndToldOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(context.Background())
		u, ended, told := NewUnclosed[*given](), make(chan struct{}), 0
		go func() {
			defer close(ended)
			u.Run(ctx, func(error) { told++ })
		}()
		free := make(chan struct{})
		close(free)
		for round := range 2 {
			d := &given{unused: free, fails: 3}
			u.Add(d)
			time.Sleep(10 * FirstPause)
			synctest.Wait()
			if d.closed != 0 {
				t.Errorf("round %d: closed before anybody was woken", round)
			}
			u.Wake()
			time.Sleep(10 * FirstPause)
			synctest.Wait()
			if d.closed != 4 || told != round+1 || u.Len() != 0 {
				t.Errorf("round %d: tried %d times and told %d, %d left; expected 4, %d and none", round, d.closed, told, u.Len(), round+1)
			}
		}
		u.Add(&given{unused: make(chan struct{})})
		u.Wake()
		synctest.Wait()
		cancel()
		<-ended // between tries as well
	})
}
