package machine

import (
	"io/fs"
	"path"
	"strconv"
	"strings"

	"objstore/internal/config"
	"objstore/internal/verbs/bond"
)

const maxGbps = 100_000 // a higher rate counts as unknown

// links lists the RDMA ports. Ports that are down are included, because a node registers memory with them too.
// A hardware bond is one port with the rate of all its members.
func links(sysfs fs.FS) []config.Link {
	dirs, _ := fs.Glob(sysfs, "class/infiniband/*/ports/*") // fails only on a bad pattern
	var out []config.Link
	for _, dir := range dirs {
		port, err := strconv.Atoi(path.Base(dir))
		if err != nil {
			continue
		}
		link := config.Link{Device: path.Base(path.Join(dir, "../..")), Port: port, InfiniBand: readText(sysfs, dir+"/link_layer") == "InfiniBand"}
		rate, _, _ := strings.Cut(readText(sysfs, dir+"/rate"), " ") // "100 Gb/sec (4X EDR)"
		gbps, err := strconv.ParseFloat(rate, 64)
		if err == nil && gbps > 0 && gbps <= maxGbps && readText(sysfs, dir+"/state") == "4: ACTIVE" {
			link.Mbps = max(int64(gbps*1000), int64(bond.Mbps(sysfs, link.Device, port)))
		}
		out = append(out, link)
	}
	return out
}
