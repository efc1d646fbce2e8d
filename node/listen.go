package node

import (
	"context"
	"fmt"
	"time"

	"objstore/internal/base/dnscache"
)

// lookupPatience is how long a dial to another node waits for a name server before it uses the last
// known address. It is a fifth of the shortest dial timeout.
const lookupPatience = 100 * time.Millisecond

// listenAddress is the value of a flag that names one of the node's ports.
type listenAddress struct {
	flag    string
	address *string
}

// resolveOwn replaces the host name in each address by the IP address to listen on. It looks all
// names up at once, because a silent name server delays each lookup by seconds.
func resolveOwn(ctx context.Context, names *dnscache.Cache, own ...listenAddress) error {
	for _, a := range own {
		_, _ = names.Check(*a.address) // only starts the lookup
	}
	for _, a := range own {
		resolved, err := names.Resolve(ctx, *a.address)
		if dnscache.Unresolved(err) {
			return Refused{fmt.Errorf("%s: %w; check the name and the name servers in /etc/resolv.conf, or add the name to /etc/hosts", a.flag, err)}
		}
		if err == nil { // net.Listen reports a malformed address
			*a.address = resolved
		}
	}
	return nil
}
