package rdmasetup

import (
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"slices"
	"strings"

	"objstore/internal/config"
	"objstore/internal/verbs/rdmaport"
)

// warnOfSharedAddresses reports each address that the node may use, for shards or for S3, and that
// is on several RDMA ports. A self-test cannot find this, because it never leaves the adapter.
func warnOfSharedAddresses(out io.Writer, sysfs fs.FS, s *config.Settings) {
	s3 := s.S3RDMA != "off"
	if !s.RDMAInternode && !s3 {
		return
	}
	for _, shared := range rdmaport.SharedAddresses(sysfs) {
		var names []string
		used := false
		for _, port := range shared.Ports {
			names = append(names, port.String())
			port.Addr = shared.Addr
			used = used || (s.RDMAInternode && selects(s.RDMADevices, port)) || (s3 && selects(s.S3RDMADevices, port))
		}
		if used {
			fmt.Fprintf(out, "RDMA: warning: the address %s is on %s, so packets may reach the wrong adapter and be dropped; "+
				"a bond carries RoCE only between the ports of one card: give each card its own subnet, and run objstore pfc-check host\n",
				shared.Addr, strings.Join(names, " and "))
		}
	}
}

// selects reports whether a list of DEVICE[:PORT][@ADDRESS] includes a port with its address. An empty list includes all.
func selects(list string, port rdmaport.Name) bool {
	entries := strings.Fields(strings.ReplaceAll(list, ",", " "))
	return len(entries) == 0 || slices.ContainsFunc(entries, func(entry string) bool {
		name, text, _ := strings.Cut(entry, "@")
		addr, err := netip.ParseAddr(text)
		return (name == port.Device || name == fmt.Sprintf("%s:%d", port.Device, port.Number)) && (err != nil || addr.Unmap() == port.Addr)
	})
}
