package adapter

import (
	"fmt"
	"net/netip"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/internal/verbs/rdmaport"
)

// Inactive is why a port carries nothing now. It is no reason not to open it: a switch may be up later than its hosts.
func Inactive(name string, s verbs.PortState) error { return &inactive{name, s} }

type inactive struct {
	name  string
	state verbs.PortState
}

func (e *inactive) Error() string { return fmt.Sprintf("%s is %s", e.name, e.state) }

// KindOf is the kind of address that a port sends from.
func KindOf(port verbs.Port) verbs.GIDType { return rdmaport.Kind(port) }

// Usable are the entries of a port's table that others can be reached from, IPv4 before the others, each in the table's
// order. On Ethernet a link-local address reaches nobody beyond the link. name is the port's, for the error (Unavailable)
// when there is none.
func Usable(name string, table []verbs.GIDEntry, kind verbs.GIDType) ([]verbs.GIDEntry, error) {
	usable := rdmaport.Usable(table, kind, netip.Addr{})
	if len(usable) == 0 {
		return nil, oerr.Errorf("adapter.Usable", oerr.Unavailable, "%s has no %s address that is not link-local; give its network interface one", name, kind)
	}
	return usable, nil
}
