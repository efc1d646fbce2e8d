package config

import (
	"fmt"
	"net/netip"
	"strings"

	"objstore/internal/base/parse"
)

// ParseProxies reads OBJ_TRUSTED_PROXIES: addresses and networks, separated by commas or spaces.
func ParseProxies(v string) ([]netip.Prefix, error) {
	items, err := parse.List(parse.Verbatim)(v)
	if err != nil {
		return nil, err
	}
	var networks []netip.Prefix
	for item := range strings.FieldsSeq(strings.Join(items, " ")) {
		network, err := parseProxy(item)
		if err != nil {
			return nil, err
		}
		if networks = append(networks, network); len(networks) > maxNetworks {
			return nil, fmt.Errorf("more than %d entries: list the proxies' networks instead of their addresses", maxNetworks)
		}
	}
	return networks, nil
}

func parseProxy(item string) (netip.Prefix, error) {
	network, err := netip.ParsePrefix(item)
	if addr, addrErr := netip.ParseAddr(strings.Trim(item, "[]")); addrErr == nil && addr.Zone() == "" {
		network, err = addr.Unmap().Prefix(addr.Unmap().BitLen())
	}
	switch {
	case err != nil || network.Addr().Is4In6():
		return network, expected(item, "a proxy's IP address or network, such as 10.0.0.5 or 10.0.0.0/29, without a name or port")
	case network.Bits() == 0 || (network.IsSingleIP() && network.Addr().IsUnspecified()):
		return network, fmt.Errorf("%q stands for every address, so any client could choose its own: list only the proxies", item)
	case network != network.Masked():
		return network, fmt.Errorf("%q has host bits set: use %s for the proxy, or %s if that network has only proxies", item, network.Addr(), network.Masked())
	}
	return network, nil
}
