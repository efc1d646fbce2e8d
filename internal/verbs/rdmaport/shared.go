package rdmaport

import (
	"io/fs"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"
)

// SharedAddress is an IP address that several ports have.
type SharedAddress struct {
	Addr  netip.Addr
	Ports []Name // at least two
}

// SharedAddresses finds the routable addresses that are on more than one port, as with a bond of
// two cards. The network may deliver packets for them to a port that lacks the queue pair.
// It opens no device, and leaves out what sysfs does not show.
func SharedAddresses(sysfs fs.FS) []SharedAddress {
	dirs, _ := fs.Glob(sysfs, "class/infiniband/*/ports/*") // fails only on a bad pattern
	ports := map[netip.Addr][]Name{}
	for _, dir := range dirs {
		number, err := strconv.Atoi(path.Base(dir))
		if err != nil {
			continue
		}
		name := Name{Device: path.Base(path.Join(dir, "../..")), Number: number}
		entries, _ := fs.ReadDir(sysfs, dir+"/gids")
		for _, e := range entries {
			text, _ := fs.ReadFile(sysfs, dir+"/gids/"+e.Name())
			addr, err := netip.ParseAddr(strings.TrimSpace(string(text)))
			if addr = addr.Unmap(); err == nil && addr.IsGlobalUnicast() && !slices.Contains(ports[addr], name) && !unusedGID(addr) {
				ports[addr] = append(ports[addr], name)
			}
		}
	}
	var shared []SharedAddress
	for addr, names := range ports {
		if len(names) > 1 {
			shared = append(shared, SharedAddress{addr, names})
		}
	}
	slices.SortFunc(shared, func(a, b SharedAddress) int { return a.Addr.Compare(b.Addr) })
	return shared
}

// unusedGID reports an empty entry of an InfiniBand table, which has the subnet prefix and no GUID.
func unusedGID(addr netip.Addr) bool {
	return addr.Is6() && netip.PrefixFrom(addr, 64).Masked().Addr() == addr
}
