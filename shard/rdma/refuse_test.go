package rdma

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/internal/wire"
)

// nobody is a Caller for a Fabric that is never to start.
type nobody struct{}

func (nobody) Call(context.Context, ident.Node, wire.Method, []byte) ([]byte, error) {
	return nil, oerr.Errorf("test", oerr.Unavailable, "nobody is called")
}

func (nobody) Send(ident.Node, wire.Method, []byte) bool { return false }

// Every refusal names what is wrong by the operator's words, what there is instead, and what to set or do.
func TestWhatKeepsANodeFromStartingNamesItsFix(t *testing.T) {
	addr := netip.MustParseAddr("10.0.0.1")
	ambiguous := func(context.Context, string) (Class, error) {
		return Class{}, oerr.Errorf("fabric.LosslessClass", oerr.InvalidArgument, "eth0: PFC is on for the priorities 3 and 4, expected one")
	}
	memlock := oerr.E("verbs.Register", oerr.Unavailable, fmt.Errorf("%w: 2097152 bytes more are needed, RLIMIT_MEMLOCK is 65536 bytes; set LimitMEMLOCK=infinity in the systemd unit", verbs.ErrMemlock))
	for _, c := range []struct {
		name   string
		device func(v *doubleDevice)
		change func(cfg *Config)
		none   bool // no device at all
		is     error
		says   []string
	}{
		{name: "no device", none: true, says: []string{"no RDMA device", "load the driver", "OBJ_RDMA_INTERNODE=off"}},
		{name: "a name that no device has", change: func(c *Config) { c.Rails = []RailConfig{{Device: "mlx5_7", Port: 1}} },
			says: []string{"OBJ_RDMA_DEVICES", `"mlx5_7"`, "it has: d1"}},
		{name: "an address that the device does not have", change: func(c *Config) {
			c.Rails = []RailConfig{{Device: "d1", Port: 1, Address: netip.MustParseAddr("192.0.2.1")}}
		}, says: []string{"d1:1@192.0.2.1", "0 addresses fit", "OBJ_RDMA_DEVICES", "device[:port]@address", "10.0.0.1"}},
		{name: "a partition that the port is not in", device: func(v *doubleDevice) { v.lid, v.pkeys = 1, []uint16{0xffff} },
			change: func(c *Config) { c.PKey = 0x8012 }, is: verbs.ErrNoPKey, says: []string{"0x8012", "0xffff", "OBJ_RDMA_PKEY"}},
		{name: "no address", device: func(v *doubleDevice) { v.noGID = true }, says: []string{"0 addresses fit", "OBJ_RDMA_DEVICES"}},
		{name: "an ambiguous traffic class", device: func(v *doubleDevice) { v.hard = true }, change: func(c *Config) { c.Lossless = ambiguous },
			says: []string{"lossless class of eth0", "priorities 3 and 4", "OBJ_RDMA_TRAFFIC_CLASS", "times 4"}},
		{name: "a traffic class that cannot be found out", device: func(v *doubleDevice) { v.hard = true }, says: []string{"d1", "OBJ_RDMA_TRAFFIC_CLASS", "times 4"}},
		{name: "a device without RoCE addresses", device: func(v *doubleDevice) { v.iwarp = true }, change: func(c *Config) { c.Rails = []RailConfig{{Device: "d1", Port: 1}} },
			says: []string{"iWARP", "OBJ_RDMA_DEVICES"}},
		{name: "too little memory may be pinned", device: func(v *doubleDevice) { v.refuses = memlock }, is: verbs.ErrMemlock,
			says: []string{"65536", "LimitMEMLOCK=infinity"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newDouble()
			v := d.add("d1", addr.String(), verbs.GIDFromAddr(addr))
			if c.device != nil {
				c.device(v)
			}
			lib := d.only("d1")
			if c.none {
				lib = d.only()
			}
			mem, err := verbs.NewMemory(verbs.MemoryConfig{Size: 2 * slabSize, NUMANode: -1})
			check(t, err)
			defer func() { check(t, mem.Close()) }()
			cfg := Config{Start: ident.New(), Memory: mem, Inflight: MinInflight, Class: ClassAuto, Caller: nobody{}}
			if c.change != nil {
				c.change(&cfg)
			}
			f, err := newFabric(cfg, lib)
			if err == nil {
				check(t, f.Close())
				t.Fatal("it started")
			}
			if c.is != nil && !errors.Is(err, c.is) {
				t.Errorf("%v, expected one that is %v", err, c.is)
			}
			for _, want := range c.says {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("the refusal does not say %q: %v", want, err)
				}
			}
			if v.objects != 0 {
				t.Errorf("%d objects of the device are left", v.objects)
			}
		})
	}
}

// What would be ambiguous otherwise is settled by what was named or preferred.
func TestAnAddressOrAClassThatWasNamedSettlesIt(t *testing.T) {
	addr, other := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.1.1")
	d := newDouble()
	v := d.add("d1", addr.String(), verbs.GIDFromAddr(addr))
	v.more, v.hard = []verbs.GIDEntry{{Index: 5, GID: verbs.GIDFromAddr(other), Type: verbs.GIDTypeRoCEv2, NetDev: "eth0"}}, true
	mem, err := verbs.NewMemory(verbs.MemoryConfig{Size: 2 * slabSize, NUMANode: -1})
	check(t, err)
	defer func() { check(t, mem.Close()) }()
	for _, c := range []struct {
		change func(*Config)
		class  uint8
	}{
		{func(c *Config) { c.Rails, c.Class = []RailConfig{{Device: "d1", Port: 1, Address: other}}, 104 }, 104},
		{func(c *Config) {
			c.Prefer, c.Lossless = other, func(context.Context, string) (Class, error) { return Class{Traffic: 96, Service: 3}, nil }
		}, 96},
	} {
		cfg := Config{Start: ident.New(), Memory: mem, Inflight: MinInflight, Class: ClassAuto, Caller: nobody{}}
		c.change(&cfg)
		f, err := newFabric(cfg, d.only("d1"))
		check(t, err)
		if r := f.rails()[0].sources[0]; r.gid != verbs.GIDFromAddr(other) || r.class.Traffic != c.class {
			t.Errorf("took %v with class %d, expected %v with %d", r.gid, r.class.Traffic, other, c.class)
		}
		check(t, f.Close())
	}
}
