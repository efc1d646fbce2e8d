package rdmasetup

import (
	"strings"
	"testing"
	"testing/fstest"

	"objstore/internal/config"
)

func TestANodeWarnsOfOneAddressOnTwoDevices(t *testing.T) {
	const first, second = "0000:0000:0000:0000:0000:ffff:0a01:0001", "0000:0000:0000:0000:0000:ffff:0a02:0001"
	for _, c := range []struct {
		name, gid string // of mlx5_1
		settings  config.Settings
		warns     bool
	}{
		{"S3 on all ports", first, config.Settings{S3RDMA: "auto"}, true},
		{"shards on one of the two", first, config.Settings{S3RDMA: "off", RDMAInternode: true, RDMADevices: "mlx5_1:1@10.1.0.1"}, true},
		{"separate addresses", second, config.Settings{S3RDMA: "auto", RDMAInternode: true}, false},
		{"RDMA is off", first, config.Settings{S3RDMA: "off"}, false},
		{"other ports are named", first, config.Settings{S3RDMA: "auto", S3RDMADevices: "mlx5_2, mlx5_0:2"}, false},
		{"another address is named", first, config.Settings{S3RDMA: "auto", S3RDMADevices: "mlx5_0@10.3.0.1"}, false},
	} {
		sysfs := fstest.MapFS{}
		for device, gid := range map[string]string{"mlx5_0": first, "mlx5_1": c.gid} {
			// A link-local GID, the address for RoCE v1 and v2, and the unused entries of both link layers.
			for i, text := range []string{"fe80::1", gid, gid, "::", "fec0::"} {
				sysfs["class/infiniband/"+device+"/ports/1/gids/"+string(rune('0'+i))] = &fstest.MapFile{Data: []byte(text + "\n")}
			}
		}
		var out strings.Builder
		warnOfSharedAddresses(&out, sysfs, &c.settings)
		got := out.String()
		if c.warns != (got != "") || (c.warns && (strings.Count(got, "\n") != 1 || !strings.Contains(got, "10.1.0.1 is on mlx5_0:1 and mlx5_1:1"))) {
			t.Errorf("%s: printed %q", c.name, got)
		}
	}
}
