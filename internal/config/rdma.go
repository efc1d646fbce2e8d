package config

import (
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"objstore/internal/base/parse"
)

const (
	maxRDMAPorts = 16
	maxNetworks  = 64
	maxDevice    = 64 // characters of a device's name
)

// RDMAPort names a port of an adapter.
type RDMAPort struct {
	Device string
	Port   int        // from 1; 0 is every active one
	Addr   netip.Addr // picks the GID; the zero Addr is whichever fits
}

// ParseRDMAPorts reads DEVICE[:PORT][@ADDRESS],…; "" is none.
func ParseRDMAPorts(v string) ([]RDMAPort, error) {
	items, err := parse.List(parse.Name)(v)
	if err != nil {
		return nil, err
	}
	const want = "a comma-separated list of DEVICE[:PORT][@ADDRESS], such as mlx5_0:1@10.0.0.1"
	var out []RDMAPort
	for _, item := range items {
		name, addr, hasAddr := strings.Cut(item, "@")
		device, port, hasPort := strings.Cut(name, ":")
		p := RDMAPort{Device: device}
		if !within(device, 1, maxDevice, lowerDigits+strings.ToUpper(lowerDigits)+"-_.") {
			return nil, expected(v, want)
		}
		if hasPort {
			n, err := strconv.ParseUint(port, 10, 8)
			if err != nil || n == 0 {
				return nil, expected(v, want)
			}
			p.Port = int(n)
		}
		if hasAddr {
			a, err := netip.ParseAddr(addr)
			if err != nil || a.Zone() != "" {
				return nil, expected(v, want)
			}
			p.Addr = a
		}
		if out = append(out, p); len(out) > maxRDMAPorts {
			return nil, expected(v, "at most 16 ports")
		}
	}
	return out, nil
}

// ParseNetworks reads CIDR,…; "" is none. A network that holds everything is refused: it would be no rule.
func ParseNetworks(v string) ([]netip.Prefix, error) {
	items, err := parse.List(parse.Name)(v)
	if err != nil {
		return nil, err
	}
	var out []netip.Prefix
	for _, item := range items {
		p, err := netip.ParsePrefix(item)
		switch {
		case err != nil || p.Addr().Is4In6():
			return nil, expected(item, "an IPv4 or IPv6 network with its prefix length, such as 10.1.0.0/16 or fd00:1::/64")
		case p.Bits() == 0:
			return nil, fmt.Errorf("%q allows every address: list only the clients' networks", item)
		case p != p.Masked():
			return nil, fmt.Errorf("%q has host bits set: use %s for the network or %s/%d for the host", item, p.Masked(), p.Addr(), p.Addr().BitLen())
		}
		if out = append(out, p); len(out) > maxNetworks {
			return nil, expected(v, "at most 64 networks")
		}
	}
	return out, nil
}

// ParseDCKey reads a DC access key: 64 bits, in hexadecimal with 0x or in decimal, not zero.
func ParseDCKey(v string) (uint64, error) {
	n, err := strconv.ParseUint(parse.Trim(v), 0, 64)
	if err != nil || n == 0 {
		return 0, errors.New("invalid key: use a nonzero 64-bit number, such as 0xffeeddcc")
	}
	return n, nil
}

func readDCKey(v string) (string, error) {
	key, err := ParseDCKey(v)
	return fmt.Sprintf("%#x", key), err
}
