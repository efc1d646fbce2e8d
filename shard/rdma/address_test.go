package rdma

import (
	"context"
	"strings"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/test/testwait"
	"objstore/internal/verbs"
)

// infiniBandHosts makes two nodes with one InfiniBand port each and the given P_Key tables.
func infiniBandHosts(first, second []uint16) *testHosts {
	h := newTestHosts("fe80::1", "fe80::2")
	a, b := h.devices["n1d0"], h.devices["n2d0"]
	a.lid = 1
	a.pkeys = first
	b.lid = 2
	b.pkeys = second
	return h
}

// pathOf returns the path and P_Key index that a node gave its adapter.
func pathOf(from, to *testNode) (verbs.Path, int) {
	q := from.fabric.paths(to.id)[0].current().qps[0].(*doublePair)
	_, rtr, _ := q.get()
	return rtr.Path, q.pkey
}

func TestInfiniBandUsesThePartitionServiceLevelAndGRH(t *testing.T) {
	for _, c := range []struct {
		name, grh string
		pkey      uint16
		indexes   [2]int
	}{
		{"the first full membership", "", 0, [2]int{1, 2}},
		{"a named partition, GRH at the caller", "n1d0", 0x0013, [2]int{2, 3}},
		{"GRH at the called node", "n2d0", 0, [2]int{1, 2}},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := infiniBandHosts([]uint16{0x7fff, 0x8012, 0x8013}, []uint16{0x7fff, 0, 0x8012, 0x8013})
			if c.grh != "" {
				h.devices[c.grh].grh = true
			}
			a, b := h.start(t, testOptions{require: true, config: func(_ ident.Node, cfg *Config) { cfg.PKey, cfg.ServiceLevel = c.pkey, new(uint8(5)) }})
			agreed(t, a, b)
			check(t, roundTrip(t, a, 1<<20))
			for i, ends := range [][2]*testNode{{a, b}, {b, a}} {
				if path, index := pathOf(ends[0], ends[1]); path.SL != 5 || path.Global != (c.grh != "") || index != c.indexes[i] {
					t.Errorf("node %d uses %+v and P_Key index %d", i+1, path, index)
				}
			}
		})
	}
}

func TestAPathThatCannotWorkSaysWhy(t *testing.T) {
	for _, c := range []struct {
		name, says string
		a, b       uint16
	}{
		{"different partitions", "0x8012 and node 2 has 0x8013: set OBJ_RDMA_PKEY", 0x8012, 0x8013},
		{"two limited members", "full members", 0x7fff, 0x7fff},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := infiniBandHosts([]uint16{c.a}, []uint16{c.b})
			h.devices["n1d0"].grh = true
			a, _ := h.start(t, testOptions{})
			testwait.Until(t, "the path says "+c.says, func() bool {
				p := a.fabric.Paths()[0]
				return p.State == "peer" && strings.Contains(p.Why, c.says)
			})
		})
	}
}

func TestChangesByTheSubnetManagerAreFollowed(t *testing.T) {
	h := infiniBandHosts([]uint16{0x8012, 0}, []uint16{0x8012, 0})
	h.devices["n2d0"].grh = true
	a, b := h.start(t, testOptions{require: true})
	agreed(t, a, b)
	for event, change := range map[verbs.EventType]func(*doubleDevice){
		verbs.EventGIDChange:  func(d *doubleDevice) { d.gid = gidOf("fec0::2") },
		verbs.EventLIDChange:  func(d *doubleDevice) { d.lid = 9 },
		verbs.EventPKeyChange: func(d *doubleDevice) { d.pkeys = []uint16{0x7fff, 0x8012} },
	} {
		before := b.fabric.Paths()[0].Generation
		h.change("n2d0", event, change)
		testwait.Until(t, "the old connection is closed", func() bool { return b.fabric.Paths()[0].Generation != before })
		agreed(t, a, b)
		check(t, roundTrip(t, a, 1<<20))
	}
}

func TestANumericClassGetsThePriorityOfTheSourceInterface(t *testing.T) {
	a, b := newTestHosts("10.0.0.1+10.0.9.1", "10.0.9.2").start(t, testOptions{config: func(id ident.Node, cfg *Config) {
		cfg.Class = 104
		cfg.Priority = func(_ context.Context, netdev string, _ uint8) (uint8, error) {
			return map[string]uint8{"eth0": 1, "vlan": 3}[netdev], nil
		}
		if id == 2 {
			cfg.ServiceLevel = new(uint8(0))
		}
	}})
	agreed(t, a, b)
	if path, _ := pathOf(a, b); path.TrafficClass != 104 || path.SL != 3 {
		t.Errorf("automatic service level: %+v, expected class 104 and level 3", path)
	}
	if path, _ := pathOf(b, a); path.TrafficClass != 104 || path.SL != 0 {
		t.Errorf("explicit service level: %+v, expected class 104 and level 0", path)
	}
}
