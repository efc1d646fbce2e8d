package rdma

import (
	"bytes"
	"context"
	"encoding/binary"
	"strings"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
)

func someHello() hello {
	h := hello{rail: 1, link: verbs.LinkEthernet, mtu: 5, sl: 2, class: 104, initiator: 16, responder: 8, lid: 7, pkey: 0xffff, start: ident.ID{1, 2, 3},
		gen: 99, gid: verbs.GID{15: 9}, chunk: chunkSize, probeKey: 0x1234, probeAddr: 0x7f0000000000}
	for i := range h.qps {
		h.qps[i] = qpHello{uint32(100 + i), uint32(200 + i)}
	}
	return h
}

func TestHelloAndDescriptorBytesAreAsDocumented(t *testing.T) {
	h := someHello()
	b := h.append(nil)
	le := binary.LittleEndian
	if len(b) != 112 || b[0] != 1 || b[1] != 1 || b[3] != 5 || b[5] != 104 || le.Uint16(b[8:]) != 7 || le.Uint64(b[28:]) != 99 || b[51] != 9 ||
		le.Uint32(b[52:]) != chunkSize || le.Uint32(b[56:]) != 0x1234 || le.Uint64(b[60:]) != 0x7f0000000000 || le.Uint32(b[76:]) != 4 ||
		le.Uint32(b[80:]) != 100 || le.Uint32(b[108:]) != 203 {
		t.Errorf("hello\n% x", b)
	}
	d := descriptor{gen: 5, count: 2, pieces: [maxPieces]piece{{0x1000, 4096, 7}, {0x200000, 8192, 8}}}
	want := []byte{1, 2, 5, 0, 0, 0, 0, 0, 0, 0, 0, 0x10, 0, 0, 0, 0, 0, 0, 0, 0x10, 0, 0, 7, 0, 0, 0, 0, 0, 0x20, 0, 0, 0, 0, 0, 0, 0x20, 0, 0, 8, 0, 0, 0}
	if got := d.append(nil); !bytes.Equal(got, want) {
		t.Errorf("descriptor\n got % x\nwant % x", got, want)
	}
	if got := (ready{3, 5}).append(nil); !bytes.Equal(got, []byte{1, 3, 5, 0, 0, 0, 0, 0, 0, 0}) {
		t.Errorf("ready % x", got)
	}
}

func TestAHelloWithoutTheRequiredFlagIsRefused(t *testing.T) {
	h := someHello()
	b := h.append(nil)
	_, err := parseHello(b)
	check(t, err)
	b[68] &^= flagExtended
	if _, err := parseHello(b); err == nil {
		t.Error("the hello was accepted")
	}
}

func FuzzHello(f *testing.F) {
	h := someHello()
	f.Add(h.append(nil))
	f.Add(h.append(nil)[:80])
	f.Add(bytes.Repeat([]byte{0xff}, helloSize))
	f.Fuzz(func(t *testing.T, in []byte) {
		if h, err := parseHello(in); err == nil && !bytes.Equal(h.append(nil), in) {
			t.Fatalf("written again it differs:\n% x\n% x", in, h.append(nil))
		}
	})
}

func FuzzReady(f *testing.F) {
	f.Add(ready{1, 2}.append(nil))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, in []byte) {
		if r, err := parseReady(in); err == nil && !bytes.Equal(r.append(nil), in) {
			t.Fatalf("written again it differs: % x", in)
		}
	})
}

func FuzzDescriptor(f *testing.F) {
	d := descriptor{gen: 5, count: 2, pieces: [maxPieces]piece{{0x1000, 4096, 7}, {0x200000, 8192, 8}}}
	f.Add(d.append(nil))
	f.Add([]byte{1, 0, 0, 0, 0, 0, 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, in []byte) {
		d, err := parseDescriptor(in)
		if err != nil {
			return
		}
		if !bytes.Equal(d.append(nil), in) {
			t.Fatalf("written again it differs: % x", in)
		}
		for _, p := range d.pieces[:d.count] {
			if p.length == 0 || p.length > slabSize || p.addr+uint64(p.length) < p.addr {
				t.Fatalf("accepted %+v", p)
			}
		}
	})
}

func TestTheTrafficClassIsTheLosslessOneOrRefused(t *testing.T) {
	says := func(c Class, err error) func(context.Context, string) (Class, error) {
		return func(_ context.Context, netdev string) (Class, error) {
			if netdev != "eth0" {
				t.Errorf("asked for %q, expected eth0", netdev)
			}
			return c, err
		}
	}
	for _, c := range []struct {
		name     string
		lossless func(context.Context, string) (Class, error)
		want     Class
		err      string
	}{
		{"one class", says(Class{106, 3}, nil), Class{106, 3}, ""},
		{"an ambiguous one", says(Class{}, oerr.Errorf("fake", oerr.InvalidArgument, "priorities 3 and 4 are lossless")), Class{}, "3 and 4"},
		{"a driver without dcbnl", says(Class{}, oerr.Errorf("fake", oerr.NotImplemented, "no dcbnl")), Class{}, "no dcbnl"},
		{"nobody to ask", nil, Class{}, "cannot be read"},
	} {
		f := &Fabric{cfg: Config{Class: ClassAuto, Lossless: c.lossless}}
		got, err := f.cfg.classOf(verbs.DeviceInfo{Name: "mlx5_0"}, verbs.Port{LinkLayer: verbs.LinkEthernet}, verbs.GIDEntry{NetDev: "eth0"})
		switch {
		case c.err == "" && (err != nil || got != c.want):
			t.Errorf("%s: class %d, %v, expected %d", c.name, got, err, c.want)
		case c.err != "" && (err == nil || !strings.Contains(err.Error(), c.err) || !strings.Contains(err.Error(), "OBJ_RDMA_TRAFFIC_CLASS")):
			t.Errorf("%s: %v, expected %q and what to set", c.name, err, c.err)
		}
	}
	f := &Fabric{cfg: Config{Class: ClassAuto}}
	if got, err := f.cfg.classOf(verbs.DeviceInfo{Soft: true}, verbs.Port{LinkLayer: verbs.LinkEthernet}, verbs.GIDEntry{}); got != (Class{}) || err != nil {
		t.Errorf("soft: %d, %v", got, err)
	}
	f.cfg.Class = 106
	if got, err := f.cfg.classOf(verbs.DeviceInfo{}, verbs.Port{LinkLayer: verbs.LinkEthernet}, verbs.GIDEntry{}); got.Traffic != 106 || err != nil {
		t.Errorf("set to 106: %d, %v", got, err)
	}
}

func TestRailsAreReadAsWritten(t *testing.T) {
	rails, err := ParseRails("mlx5_0, mlx5_1:2 ,rxe0:1@10.0.0.1,ib0@fe80::1")
	if err != nil || len(rails) != 4 || rails[0].String() != "mlx5_0:1" || rails[1].Port != 2 || rails[2].Address.String() != "10.0.0.1" || rails[3].Device != "ib0" {
		t.Errorf("%v, %v", rails, err)
	}
	for _, bad := range []string{"mlx5_0:0", "mlx5_0:x", ":1", "mlx5_0@nowhere", "a b", "../x"} {
		if _, err := ParseRails(bad); err == nil || !strings.Contains(err.Error(), "read") {
			t.Errorf("%q: %v", bad, err)
		}
	}
	if rails, err := ParseRails(""); err != nil || len(rails) != 0 {
		t.Errorf("nothing: %v, %v", rails, err)
	}
}
