package dc

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"

	"objstore/internal/edge/portprobe"
	"objstore/internal/test/testwait"
	"objstore/internal/verbs"
)

// slowAdapter is a timeout code with which the adapter retries for half a minute.
const slowAdapter = 20

func silentPeer(m *memory, i int) Peer {
	peer := m.peer
	peer.GID[14] = byte(1 + i)
	return peer
}

func TestAPortProbeReturnsTheNodesClassThroughAnyWorkingPort(t *testing.T) {
	want := Class{TrafficClass: 106, ServiceLevel: 3}
	f := openFabric(t, Config{Ports: []Port{{Device: "mlx5_0"}, {Device: "mlx5_2"}}, Classes: want})
	m := clientMemory(t, "mlx5_1", 4096, everything)
	for _, silent := range []string{"mlx5_0", "mlx5_2"} {
		testwait.Until(t, "earlier probes to end", func() bool {
			return must(f.ports.Ports[0].Current())(t).probeTurns.Used() == 0
		})
		faults(t, "blackhole any 0 -1 "+silent)
		if got, err := f.ProbePort(t.Context(), m.peer, Window{}, nil); err != nil || got != want {
			t.Errorf("with %s silent: %+v, %v", silent, got, err)
		}
	}
}

func TestAPortProbeTellsTheClientFromAnotherHostAtItsAddress(t *testing.T) {
	f := openFabric(t, Config{})
	m := clientMemory(t, "mlx5_1", 4096, everything)
	nonce := pattern(portprobe.NonceBytes, 1)
	copy(m.mem.Bytes(), nonce)
	own := m.spec(0, len(nonce)).Window
	for _, c := range []struct {
		name   string
		window Window
		fault  string
		want   error
	}{
		{"other bytes", m.spec(1, len(nonce)).Window, "", portprobe.ErrOtherHost},
		{"another key", Window{Addr: own.Addr, Size: own.Size, Key: own.Key + 1}, "", portprobe.ErrOtherHost},
		{"the client", own, "", nil},
		{"the client, on the second initiator", own, "", nil},
		{"a READ that delivers nothing", own, "lose read 0 1", portprobe.ErrOtherHost},
	} {
		faults(t, c.fault)
		if _, err := f.ProbePort(t.Context(), m.peer, c.window, nonce); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, expected %v", c.name, err, c.want)
		}
	}
}

// A client whose probe fails sends no transfer that could reveal the fault.
func TestAPortProbeAloneRevealsAFailingAdapter(t *testing.T) {
	f := openFabric(t, Config{})
	m := clientMemory(t, "mlx5_1", 4096, everything)
	faults(t, "error any 4 -1", "error loopback 4 -1")
	if _, err := f.ProbePort(t.Context(), m.peer, Window{}, nil); !errors.Is(err, verbs.StatusLocalProtection) {
		t.Fatal(err)
	}
	testwait.Until(t, "the self-test to fail", func() bool { return f.Stats().Rails[0].SelfTest.Err != nil })
}

func TestSilentPortsCountAgainstNoPortOfTheNode(t *testing.T) {
	f := openFabric(t, Config{})
	m := clientMemory(t, "mlx5_1", 4096, everything)
	for i := range 8 {
		if _, err := f.ProbePort(t.Context(), silentPeer(m, i), Window{}, nil); !errors.Is(err, verbs.StatusRetryExceeded) {
			t.Fatal(err)
		}
	}
	if r := f.ports.Health.Report("mlx5_0:1"); r.NoAnswers != 0 || r.Silent {
		t.Errorf("the node's port is reported as %+v", r)
	}
}

func TestProbesOfSilentPortsGiveWayAndLeaveInitiatorsToTransfers(t *testing.T) {
	const initiators, silent = 8, 12
	f := openFabric(t, Config{Initiators: initiators, Timeout: slowAdapter})
	d := must(f.ports.Ports[0].Current())(t)
	m := clientMemory(t, "mlx5_1", 4096, everything)
	var probes sync.WaitGroup
	var ended, unanswered atomic.Int32
	for i := range silent {
		probes.Go(func() {
			defer ended.Add(1)
			_, err := f.ProbePort(t.Context(), silentPeer(m, i), Window{}, nil)
			if errors.Is(err, portprobe.ErrNoAnswer) {
				unanswered.Add(1)
			} else if !errors.Is(err, ErrBusy) {
				t.Errorf("a silent port: %v", err)
			}
		})
	}
	fewest := initiators
	testwait.Until(t, "the probes to end", func() bool {
		fewest = min(fewest, len(d.free))
		return ended.Load() == silent
	})
	probes.Wait()
	if fewest < initiators*3/4 || len(d.free) != initiators {
		t.Errorf("%d initiators were left to transfers, and %d are free now", fewest, len(d.free))
	}
	// Only the last probes, behind which nobody waits, may use their whole patience.
	if n := unanswered.Load(); n < 1 || n > initiators/4 {
		t.Errorf("%d probes waited to the end", n)
	}
	must(f.ProbePort(t.Context(), m.peer, Window{}, nil))(t)
}

func TestProbesThatCannotBeResolvedDelayNoTransfer(t *testing.T) {
	f := openFabric(t, Config{})
	h := must(f.ports.Ports[0].Current())(t).handles
	m := clientMemory(t, "mlx5_1", 4096, everything)
	workers := h.workersFor(Peer{portProbe: true})
	for range cap(workers) {
		workers <- struct{}{}
	}
	if err := must(f.Lease(t.Context(), m.spec(0, 1)))(t).Close(); err != nil {
		t.Error(err)
	}
}

func TestTheHandlesOfProbedPortsGiveWayToATransfer(t *testing.T) {
	f := openFabric(t, Config{})
	h := must(f.ports.Ports[0].Current())(t).handles
	m := clientMemory(t, "mlx5_1", 4096, everything)
	for _, probes := range []bool{true, false} {
		h.forget()
		for i := range maxPeers {
			peer := silentPeer(m, 0)
			peer.GID[14], peer.GID[15] = byte(1+i>>8), byte(i)
			peer.portProbe = probes
			h.release(must(h.acquire(t.Context(), peer))(t))
		}
		got, err := h.acquire(t.Context(), m.peer)
		if err == nil {
			h.release(got)
		}
		if (probes && err != nil) || (!probes && !errors.Is(err, ErrBusy)) {
			t.Errorf("with a table full of probed ports: %t, a transfer got %v", probes, err)
		}
	}
}
