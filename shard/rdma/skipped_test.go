package rdma

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
	"objstore/internal/verbs"
)

// twoInfiniBandPorts makes two nodes with two ports each. The named ports have no link.
func twoInfiniBandPorts(down ...string) *testHosts {
	h := newTestHosts("fe80::1 fe80::2", "fe80::3 fe80::4")
	for _, d := range h.devices {
		d.lid, d.pkeys = uint16(d.gid[15]), []uint16{0xffff}
	}
	for _, name := range down {
		h.devices[name].active = false
	}
	return h
}

func linkUp(d *doubleDevice) { d.active = true }

func TestLateInfiniBandPortsBecomeRails(t *testing.T) {
	t.Parallel()
	h := twoInfiniBandPorts("n1d1", "n2d0")
	a, b := h.start(t, testOptions{require: true})
	waitConnections(t, a, b, "n1d0-n2d1")
	h.change("n1d1", verbs.EventPortActive, linkUp)
	h.change("n2d0", verbs.EventPortActive, linkUp)
	waitConnections(t, a, b, bothRails)
	check(t, roundTrip(t, a, 2<<20))
}

func TestAPortIsUsedOnceItsClassCanBeRead(t *testing.T) {
	t.Parallel()
	h := newTestHosts("10.0.0.1 10.0.1.1", "10.0.0.2 10.0.1.2")
	h.devices["n1d0"].hard = true
	var readable atomic.Bool
	a, b := h.start(t, testOptions{config: func(_ ident.Node, cfg *Config) {
		cfg.Lossless = func(context.Context, string) (Class, error) {
			if !readable.Load() {
				return Class{}, oerr.Errorf("dcb", oerr.Unavailable, "timed out")
			}
			return Class{Traffic: 106, Service: 3}, nil
		}
	}})
	waitConnections(t, a, b, "n1d1-n2d1")
	readable.Store(true)
	waitConnections(t, a, b, bothRails)
	if path, _ := pathOf(a, b); path.TrafficClass != 106 {
		t.Errorf("the late rail uses %+v, expected class 106", path)
	}
	if skipped := a.fabric.Skipped(); len(skipped) > 0 {
		t.Errorf("still skipped: %v", skipped)
	}
}

func TestALatePortThatCannotPinMemoryStaysSkipped(t *testing.T) {
	t.Parallel()
	h := twoInfiniBandPorts("n1d1")
	h.devices["n1d1"].refuses = verbs.ErrMemlock
	a, b := h.start(t, testOptions{require: true})
	h.change("n1d1", verbs.EventPortActive, linkUp)
	testwait.Until(t, "the reason is the memlock limit", func() bool { return errors.Is(a.fabric.Skipped()[0].Why, verbs.ErrMemlock) })
	waitConnections(t, a, b, "n1d0-n2d0")
	check(t, roundTrip(t, a, 1<<20))
}

func TestAPortWithoutAnInterfaceNamesTheFix(t *testing.T) {
	cfg := Config{Class: ClassAuto}
	_, err := cfg.classOf(verbs.DeviceInfo{Name: "mlx5_0"}, verbs.Port{LinkLayer: verbs.LinkEthernet}, verbs.GIDEntry{GID: gidOf("10.0.0.1")})
	for _, want := range []string{"10.0.0.1 has no network interface", "namespace", "OBJ_RDMA_TRAFFIC_CLASS"} {
		if !strings.Contains(oerr.Message(err), want) {
			t.Errorf("%v, expected %q", err, want)
		}
	}
}
