package config

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Unlimited is the value of a Machine limit that does not apply.
const Unlimited = math.MaxInt64

// assumedMbps is the link rate of a machine without an active RDMA port.
const assumedMbps = 100_000

// Machine describes the resources that one node may use.
type Machine struct {
	MemoryBytes    int64 // RAM or the lowest cgroup limit
	AvailableBytes int64 // the host's MemAvailable, which excludes reserved huge pages; 0 if unknown
	MemlockBytes   int64 // how much memory the process may pin, or Unlimited
	Cores          int
	Drives         int
	Links          []Link
	BareMetal      bool // It is false on a virtual machine, and if the node cannot tell.
}

// Link is one port of an RDMA adapter.
type Link struct {
	Device     string
	Port       int
	Mbps       int64 // 0 if the port is down or its rate is unknown
	InfiniBand bool
}

// usableBytes is the memory that the node may use and that other processes have left.
func (m Machine) usableBytes() int64 {
	if m.AvailableBytes == 0 {
		return m.MemoryBytes
	}
	return min(m.MemoryBytes, m.AvailableBytes)
}

// budgetBytes is what a node plans to use. The rest is for the kernel: sockets and page cache.
func (m Machine) budgetBytes() int64 { return m.usableBytes() / 4 * 3 }

// String describes the machine in one line.
func (m Machine) String() string {
	memlock := "unlimited"
	if m.MemlockBytes != Unlimited {
		memlock = FormatSize(m.MemlockBytes)
	}
	var mbps int64
	for _, l := range m.Links {
		mbps += l.Mbps
	}
	return fmt.Sprintf("memory %s (%s available), memlock %s, cores %d, drives %d, RDMA ports %d (%g Gb/s)",
		FormatSize(m.MemoryBytes/mib*mib), FormatSize(m.usableBytes()/mib*mib), memlock, m.Cores, m.Drives, len(m.Links), float64(mbps)/1000)
}

// selectLinks returns the links that a DEVICE[:PORT][@ADDRESS] list selects; an empty list selects all. An entry that
// matches nothing counts as one link of unknown rate. The node validates the list when it opens the devices.
func (m Machine) selectLinks(list string) []Link {
	var selected []Link
	for _, item := range strings.FieldsFunc(list, func(r rune) bool { return r == ',' }) {
		name, _, _ := strings.Cut(item, "@")
		device, port, hasPort := strings.Cut(name, ":")
		before := len(selected)
		for _, l := range m.Links {
			if l.Device == device && (!hasPort || port == strconv.Itoa(l.Port)) {
				selected = append(selected, l)
			}
		}
		if len(selected) == before {
			selected = append(selected, Link{Device: device})
		}
	}
	if len(selected) == 0 {
		return m.Links
	}
	return selected
}

// linkRates returns the total and the lowest rate of the distinct active links.
func linkRates(links []Link) (totalMbps, lowestMbps int64) {
	lowestMbps = math.MaxInt64
	for i, l := range links {
		if l.Mbps > 0 && slices.Index(links, l) == i {
			totalMbps += l.Mbps
			lowestMbps = min(lowestMbps, l.Mbps)
		}
	}
	if totalMbps == 0 {
		return assumedMbps, assumedMbps
	}
	return totalMbps, lowestMbps
}
