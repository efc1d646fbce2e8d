package rdma

import (
	"bytes"
	"context"
	"encoding/json"
	"math/rand/v2"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
	"objstore/internal/verbs"
	"objstore/internal/wire"
	"objstore/shard"
	"objstore/shard/shardtest"
)

func TestNodesWithDifferentPortsPairTheirRails(t *testing.T) {
	for _, c := range []struct{ name, a, b, want string }{
		{"an unused second port", "10.0.0.1 -", "10.0.0.2 -", "n1d0-n2d0"},
		{"different ports are cabled", "10.0.0.1 -", "- 10.0.0.2", "n1d0-n2d1"},
		{"one node lacks the first rail", "10.0.0.1 10.0.1.1", "- 10.0.1.2", "n1d1-n2d1"},
		{"one node lacks the first adapter", "10.0.0.1 10.0.1.1", "10.0.1.2", "n1d1-n2d0"},
		{"crossed cables", "10.0.0.1 10.0.1.1", "10.0.1.2 10.0.0.2", "n1d0-n2d1 n1d1-n2d0"},
		{"two rails in one subnet", "10.0.0.1 10.0.0.3", "10.0.0.2 10.0.0.4", bothRails},
		{"the shared VLAN is not the first", "10.0.0.1+10.0.9.1", "10.0.1.2+10.0.9.2", "n1d0-n2d0"},
		{"dual stack and IPv6 only", "10.0.0.1+fd00::1", "fd00::2", "n1d0-n2d0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			a, b := newTestHosts(c.a, c.b).start(t, testOptions{require: true})
			waitConnections(t, a, b, c.want)
			check(t, roundTrip(t, a, 2<<20))
		})
	}
}

func TestBothNodesComputeTheSamePairs(t *testing.T) {
	for seed := range uint64(2000) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var hosts [2][]railEntry
		for i := range hosts {
			for number := range uint8(6) {
				e := railEntry{Number: number, Link: verbs.LinkLayer(1 + rng.IntN(2))}
				for range rng.IntN(3) {
					e.Addresses = append(e.Addresses, netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, byte(rng.IntN(6)), 1}), 23+rng.IntN(2)))
				}
				if len(e.Addresses) > 0 {
					hosts[i] = append(hosts[i], e)
				}
			}
		}
		there, back := pairRails(hosts[0], hosts[1]), pairRails(hosts[1], hosts[0])
		for number, partner := range there {
			if own, ok := back[partner.Number]; !ok || own.Number != number || own.Link != partner.Link || len(there) != len(back) {
				t.Fatalf("seed %d: one node pairs %v, the other %v", seed, there, back)
			}
		}
	}
}

// toPlainPeer calls methods that no node handles, as if the peer had not registered those of RDMA.
type toPlainPeer struct{ wire.Caller }

func (c toPlainPeer) Call(ctx context.Context, node ident.Node, _ wire.Method, req []byte) ([]byte, error) {
	return c.Caller.Call(ctx, node, wire.MethodStanding, req)
}

func TestStatusNamesTheSettingOfAPeerWithoutRDMA(t *testing.T) {
	plainPeers := func(_ ident.Node, cfg *Config) { cfg.Caller = toPlainPeer{cfg.Caller} }
	a, _ := newTestHosts("10.0.0.1", "10.0.0.2").start(t, testOptions{config: plainPeers})
	path := a.fabric.paths(2)[0]
	testwait.Until(t, "the peer refuses", func() bool { return path.stats().State == "peer" })
	if why := path.stats().Why; !strings.HasSuffix(why, "node 2 runs without OBJ_RDMA_INTERNODE=on") {
		t.Errorf("the status says %q", why)
	}
}

func TestOffersOnALostRailDoNotCountAgainstAnother(t *testing.T) {
	h, a, b := twoRails(t, testOptions{})
	src := testBuffer(t, a)
	o := a.fabric.paths(b.id)[1].current().offer(src, Reserved, shard.BlockSize)
	defer o.Withdraw()
	h.change("n2d1", verbs.EventPortError, func(d *doubleDevice) { d.active = false })
	testwait.Until(t, "the connection is lost", func() bool { return len(b.fabric.Rails()[1].Lost) > 0 })
	if err := b.fabric.Pull(within(t, patience), a.id, o.Descriptor(), testBuffer(t, b).B); shard.ReasonOf(err) != shard.ReasonNoRail {
		t.Errorf("the pull ended with %v, expected no_rail", err)
	}
	healthy := b.fabric.paths(a.id)[0]
	healthy.mu.Lock()
	defer healthy.mu.Unlock()
	if !healthy.mu.strange.IsZero() {
		t.Error("the healthy connection is about to be retired")
	}
}

func TestOnlyFailuresOfTheFabricAreReportedAsLasting(t *testing.T) {
	d := newDouble()
	d.setFault(func(string, string, uint32) (verbs.Status, bool) { return verbs.StatusRetryExceeded, true })
	var failures, lasting atomic.Int64
	o := doubleOptions(d)
	o.events = func(_ ident.Node, e Event) {
		if e.Kind == "path_failed" && e.Reason == shard.ReasonCircuit {
			lasting.Add(1)
		}
		failures.Add(1)
	}
	c := newTestCluster(t)
	a, b := c.start(t, 1, shardtest.NewMem(1), o), c.start(t, 2, shardtest.NewMem(2), o)
	a.fabric.SetPeers([]ident.Node{b.id})
	testwait.Until(t, "several attempts fail", func() bool { return failures.Load() >= circuitAfter })
	if lasting.Load() != 0 {
		t.Error("a peer that is still starting was reported as a failure of the fabric")
	}
	b.fabric.SetPeers([]ident.Node{a.id})
	testwait.Until(t, "the failed probe is reported", func() bool { return lasting.Load() > 0 })
}

func TestOnlyUnusedPortsAreSkipped(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(first, second *doubleDevice)
		says   string // why the second port is skipped; "" if it is used
	}{
		{"no address", func(_, d *doubleDevice) { d.noGID = true }, "0 addresses fit"},
		{"no lossless class", func(_, d *doubleDevice) { d.hard = true }, "OBJ_RDMA_TRAFFIC_CLASS"},
		{"an address but no link", func(_, d *doubleDevice) { d.active = false }, ""},
		{"uncabled InfiniBand", func(a, b *doubleDevice) {
			a.lid = 1
			a.pkeys = []uint16{0xffff}
			b.lid = 2
			b.active = false
		}, "no link"},
		{"the InfiniBand switch is off", func(a, b *doubleDevice) {
			a.lid = 1
			a.active = false
			b.lid = 2
			b.active = false
		}, ""},
	} {
		h := newTestHosts("10.0.0.1 10.0.1.1")
		c.change(h.devices["n1d0"], h.devices["n1d1"])
		p, err := newPlan(&Config{Class: ClassAuto}, h.only(h.names[1]...))
		check(t, err)
		var why string
		if len(p.Skipped) > 0 {
			why = oerr.Message(p.Skipped[0].Why)
		}
		if (why == "") != (c.says == "") || !strings.Contains(why, c.says) || len(p.Devices())+len(p.Skipped) != 2 {
			t.Errorf("%s: %d rails, skipped: %q, expected %q", c.name, len(p.Devices()), why, c.says)
		}
	}
}

func TestRailListAndHelloFlagsAreAsDocumented(t *testing.T) {
	list, err := json.Marshal([]railEntry{{1, verbs.LinkEthernet, []netip.Prefix{netip.MustParsePrefix("10.2.0.1/24")}}})
	if err != nil || string(list) != `[{"number":1,"link":2,"addresses":["10.2.0.1/24"]}]` {
		t.Errorf("%s, %v", list, err)
	}
	for want, h := range map[int]hello{1: {}, 3: {grh: true}} {
		if got := h.append(nil)[68]; int(got) != want {
			t.Errorf("flags %d, expected %d", got, want)
		}
	}
}

func FuzzRailEntries(f *testing.F) {
	f.Add([]byte(`[{"number":0,"link":2,"addresses":["10.0.0.1/24"]},{"number":3,"link":1,"addresses":["fe80::1/64"]}]`))
	f.Add([]byte(`[{"addresses":["10.0.0.1/24"]},{"addresses":["10.0.0.1/24"]}]`))
	f.Fuzz(func(t *testing.T, in []byte) {
		if entries, err := parseRailEntries(in); err == nil && len(pairRails(entries, entries)) != len(entries) {
			t.Fatalf("%v does not pair with itself", entries)
		}
	})
}

func FuzzBackupDescriptor(f *testing.F) {
	short := descriptor{gen: 5, count: 1, pieces: [maxPieces]piece{{0x1000, 4096, 7}}}
	long := descriptor{gen: 6, count: 1, pieces: [maxPieces]piece{{0x1000, 8192, 8}}}
	f.Add(short.append(short.append(nil)))
	f.Add(long.append(short.append(nil)))
	f.Fuzz(func(t *testing.T, in []byte) {
		primary, backup, err := parseDescriptors(in)
		if err == nil && backup.count > 0 && (backup.length() != primary.length() || !bytes.Equal(backup.append(primary.append(nil)), in)) {
			t.Fatalf("accepted % x as %+v and %+v", in, primary, backup)
		}
	})
}
