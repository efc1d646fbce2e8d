package testcluster

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"syscall"
)

// BasePort is the first port of a cluster on a Network. It is below the ephemeral range, and clear
// of the ports of a dev cluster that listens on all addresses.
const BasePort = 21000

// Network is a /24 of loopback addresses that no other Network on this machine has, until Close.
// Its ports stay free while a node is down, which a probed port does not.
type Network struct {
	prefix string
	claim  net.Listener // a second listener on its address fails, in any process
}

// Reserve claims a Network.
func Reserve() (*Network, error) {
	for range 100 {
		prefix := fmt.Sprintf("127.%d.%d.", 1+rand.IntN(254), rand.IntN(256))
		claim, err := net.Listen("tcp", fmt.Sprintf("%s254:%d", prefix, BasePort-1))
		if err == nil {
			return &Network{prefix: prefix, claim: claim}, nil
		}
		if !errors.Is(err, syscall.EADDRINUSE) {
			return nil, fmt.Errorf("reserve a loopback subnet: %w", err)
		}
	}
	return nil, fmt.Errorf("reserve a loopback subnet: port %d is in use on all addresses", BasePort-1)
}

// Host returns the address with the last byte i, from 1 to 253.
func (n *Network) Host(i int) string { return fmt.Sprint(n.prefix, i) }

// Close releases the addresses.
func (n *Network) Close() {
	_ = n.claim.Close() // it never accepts
}
