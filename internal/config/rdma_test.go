package config

import (
	"net/netip"
	"reflect"
	"strings"
	"testing"
)

func TestRDMAPortsAreReadAndJunkIsRefused(t *testing.T) {
	got, err := ParseRDMAPorts("mlx5_0,mlx5_1:2,rocep1s0f0:1@10.0.0.1,x@fd00::1")
	want := []RDMAPort{{Device: "mlx5_0"}, {Device: "mlx5_1", Port: 2}, {"rocep1s0f0", 1, netip.MustParseAddr("10.0.0.1")}, {"x", 0, netip.MustParseAddr("fd00::1")}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v", got, err)
	}
	for _, bad := range []string{",", ":1", "mlx5_0:", "mlx5_0:0", "mlx5_0:256", "mlx5_0:+1", "mlx5_0@", "mlx5_0@x", "mlx5_0@fe80::1%eth0", "a b", "../x", strings.Repeat("a,", 16) + "a"} {
		if got, err := ParseRDMAPorts(bad); err == nil {
			t.Errorf("%q was read as %+v", bad, got)
		}
	}
}

func TestNetworksAreReadAndThoseThatHoldEverythingAreRefused(t *testing.T) {
	got, err := ParseNetworks("10.1.0.0/16,fd00:1::/64")
	if err != nil || len(got) != 2 || got[1] != netip.MustParsePrefix("fd00:1::/64") {
		t.Errorf("%v, %v", got, err)
	}
	for _, bad := range []string{"0.0.0.0/0", "::/0", "10.1.0.1/16", "10.1.0.0", "::ffff:10.1.0.0/112", "x", ",", strings.Repeat("10.0.0.0/8,", 64) + "10.0.0.0/8"} {
		if got, err := ParseNetworks(bad); err == nil {
			t.Errorf("%q was read as %v", bad, got)
		}
	}
}

func TestDCKeysAreReadInBothForms(t *testing.T) {
	for text, want := range map[string]uint64{"0xffeeddcc": 0xffeeddcc, "4293844428": 0xffeeddcc, "0xffffffffffffffff": 1<<64 - 1} {
		if got, err := ParseDCKey(text); err != nil || got != want {
			t.Errorf("%s: %#x, %v", text, got, err)
		}
	}
	for _, bad := range []string{"", "0", "-1", "0x1ffffffffffffffff", "key"} {
		if got, err := ParseDCKey(bad); err == nil {
			t.Errorf("%q was read as %#x", bad, got)
		}
	}
}

func TestPeerAndNetworksGoTogether(t *testing.T) {
	for _, env := range [][]string{{"OBJ_S3_RDMA_PEER=network"}, {"OBJ_S3_RDMA_NETWORKS=10.0.0.0/8"}} {
		if _, err := Load(env); err == nil || !strings.Contains(err.Error(), "OBJ_S3_RDMA_PEER and OBJ_S3_RDMA_NETWORKS") {
			t.Errorf("%v: %v", env, err)
		}
	}
	if _, err := Load([]string{"OBJ_S3_RDMA_PEER=network", "OBJ_S3_RDMA_NETWORKS=10.0.0.0/8"}); err != nil {
		t.Error(err)
	}
}

func FuzzRDMASettings(f *testing.F) {
	for _, s := range []string{"mlx5_0:1@10.0.0.1", "10.1.0.0/16,fd00::/8", "0xffeeddcc", "", ",", "@", "/"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if ports, err := ParseRDMAPorts(s); err == nil && len(ports) > maxRDMAPorts {
			t.Errorf("%q: %d ports", s, len(ports))
		}
		networks, err := ParseNetworks(s)
		for _, p := range networks {
			if err != nil || p.Bits() == 0 || !p.IsValid() {
				t.Errorf("%q: network %v with %v", s, p, err)
			}
		}
		if key, err := ParseDCKey(s); err == nil && key == 0 {
			t.Errorf("%q: key 0", s)
		}
	})
}
