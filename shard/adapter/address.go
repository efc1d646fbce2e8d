package adapter

import (
	"fmt"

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
