package double

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
)

const maxLinks = 256 // MAX_LIMITED_PORTS in src/link.c

// Traffic counts the payload bytes that have crossed a port.
type Traffic struct{ Sent, Received int64 }

// PortTraffic returns the counts of the ports that have the option limit, by their first address.
func PortTraffic(dir string) (map[netip.Addr]Traffic, error) {
	file, err := os.Open(filepath.Join(dir, "links"))
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // nothing is written
	var links [maxLinks]struct {
		GID  [16]byte
		Mbps uint64
		Traffic
	}
	if err := binary.Read(file, binary.NativeEndian, &links); err != nil {
		return nil, fmt.Errorf("read %s: %w", file.Name(), err)
	}
	ports := map[netip.Addr]Traffic{}
	for _, link := range links {
		if link.Mbps > 0 {
			ports[netip.AddrFrom16(link.GID).Unmap()] = link.Traffic
		}
	}
	return ports, nil
}
