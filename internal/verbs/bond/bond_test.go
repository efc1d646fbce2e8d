package bond

import (
	"io/fs"
	"maps"
	"strings"
	"testing"
	"testing/fstest"
)

func TestOnlyAnOffloadedBondHasARate(t *testing.T) {
	const device, bond = "class/infiniband/mlx5_0/", "class/net/bond0/"
	offloaded := map[string]string{
		device + "ports/1/gid_attrs/ndevs/0": "bond0",
		device + "device":                    "-> ../../../0000:17:00.0",
		"class/net/eth0/device":              "-> ../../../0000:17:00.0",
		"class/net/eth1/device":              "-> ../../../0000:17:00.1",
		bond + "bonding/mode":                "802.3ad 4",
		bond + "bonding/slaves":              "eth0 eth1",
		bond + "speed":                       "400000",
	}
	for _, c := range []struct {
		name, file, text string
		want             int
	}{
		{"802.3ad", bond + "bonding/mode", "802.3ad 4", 400_000},
		{"balance-xor", bond + "bonding/mode", "balance-xor 2", 400_000},
		{"a member is down", bond + "speed", "200000", 200_000},
		{"another card has its own interface", "class/infiniband/mlx5_2/ports/1/gid_attrs/ndevs/0", "eth2", 400_000},
		{"active-backup", bond + "bonding/mode", "active-backup 1", 0},
		{"round robin", bond + "bonding/mode", "balance-rr 0", 0},
		{"two RDMA devices", "class/infiniband/mlx5_1/ports/1/gid_attrs/ndevs/0", "bond0", 0},
		{"a member on another card", "class/net/eth1/device", "-> ../../../0000:98:00.0", 0},
		{"unknown speed", bond + "speed", "-1", 0},
		{"no bond", device + "ports/1/gid_attrs/ndevs/0", "eth0", 0},
	} {
		files, sysfs := maps.Clone(offloaded), fstest.MapFS{}
		files[c.file] = c.text
		for name, text := range files {
			sysfs[name] = &fstest.MapFile{Data: []byte(text + "\n")}
			if target, ok := strings.CutPrefix(text, "-> "); ok {
				sysfs[name] = &fstest.MapFile{Data: []byte(target), Mode: fs.ModeSymlink}
			}
		}
		if got := Mbps(sysfs, "mlx5_0", 1); got != c.want {
			t.Errorf("%s: %d Mbit/s, want %d", c.name, got, c.want)
		}
	}
}
