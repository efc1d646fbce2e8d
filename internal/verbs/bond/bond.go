// Package bond knows which Linux bonds an RDMA adapter offloads, and what they can carry.
//
// RoCE bypasses the kernel's bonding driver, so a bond carries it only if the adapter does the same
// work in hardware (RoCE LAG). mlx5 does that if all ports of one card, and no others, are in a bond
// in the mode active-backup, balance-xor or 802.3ad (lag/lag.c, mlx5_handle_changeupper_event).
// The card then shows one RDMA device with one port, which reports the rate of a single member.
//
// The package has no state, reads only sysfs, and imports nothing of objstore.
package bond

import (
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// The modes that adapters offload, as the first word of bonding/mode.
const (
	ActiveBackup = "active-backup"
	BalanceXOR   = "balance-xor"
	LACP         = "802.3ad"
)

// Hashes reports whether a mode spreads flows over the members in a way that adapters offload.
func Hashes(mode string) bool { return mode == BalanceXOR || mode == LACP }

// Covers reports whether an RDMA device can send through a bond member, given the PCI addresses of
// both. They must be functions of one card. The functions of a multi-socket card are on different
// buses, so a device that its driver has named as a bond, such as mlx5_bond_0, is trusted.
func Covers(device, devicePCI, memberPCI string) bool {
	card, _, isPCI := strings.Cut(devicePCI, ".")
	return (isPCI && strings.HasPrefix(memberPCI, card+".")) || strings.Contains(device, "_bond")
}

// Mbps returns the rate in Mbit/s of the hardware bond behind an RDMA port. That is the sum of the
// members that may send now. It is 0 if the port is not such a bond, or if sysfs does not tell.
func Mbps(sysfs fs.FS, device string, port int) int {
	dir := path.Join("class/infiniband", device)
	own := path.Join(dir, "ports", strconv.Itoa(port), defaultNetdev)
	name := firstWord(sysfs, own)
	netdev := path.Join("class/net", name)
	if name == "" || !Hashes(firstWord(sysfs, netdev+"/bonding/mode")) {
		return 0
	}
	ports, _ := fs.Glob(sysfs, "class/infiniband/*/ports/*/"+defaultNetdev) // fails only on a bad pattern
	for _, other := range ports {
		if other != own && firstWord(sysfs, other) == name {
			return 0 // not offloaded: each member has its own RDMA port
		}
	}
	for _, member := range words(sysfs, netdev+"/bonding/slaves") {
		if !Covers(device, pciAddress(sysfs, dir), pciAddress(sysfs, "class/net/"+member)) {
			return 0
		}
	}
	mbps, err := strconv.ParseInt(firstWord(sysfs, netdev+"/speed"), 10, 32)
	if err != nil {
		return 0
	}
	return max(int(mbps), 0) // -1 is unknown
}

// defaultNetdev names the interface of a port's first GID. For a member of a bond, that is the bond.
const defaultNetdev = "gid_attrs/ndevs/0"

// pciAddress returns the address of the function behind a device or interface, or "".
func pciAddress(sysfs fs.FS, dir string) string {
	target, err := fs.ReadLink(sysfs, dir+"/device")
	if err != nil {
		return ""
	}
	return path.Base(target)
}

// words splits a file at white space. A file that cannot be read has none.
func words(sysfs fs.FS, name string) []string {
	text, err := fs.ReadFile(sysfs, name)
	if err != nil {
		return nil
	}
	return strings.Fields(string(text))
}

func firstWord(sysfs fs.FS, name string) string {
	if w := words(sysfs, name); len(w) > 0 {
		return w[0]
	}
	return ""
}
