package node

import (
	"context"
	"errors"
	"fmt"
	"net"

	"objstore/cmd/objstore/internal/s3rdma"
)

// The checks in this file run before the data folders are written. A first start that failed later would leave a
// cluster behind, whose size cannot be changed.

// checkGossipAddress verifies that gossip can bind its address, and replaces a host name in it with an IP address.
func (n *node) checkGossipAddress(context.Context) error {
	bound, err := probeTCPAndUDP(n.cfg.Gossip)
	if err != nil {
		return Refused{fmt.Errorf("--gossip: %w", err)}
	}
	if host, _, _ := net.SplitHostPort(n.cfg.Gossip); host != "" && !hostOf(n.cfg.Gossip).IsValid() {
		n.cfg.Gossip, n.me.Gossip = bound, advertise(bound, n.cfg.Join)
	}
	return nil
}

// probeTCPAndUDP binds addr for both protocols, releases it and returns it as IP:PORT.
func probeTCPAndUDP(addr string) (string, error) {
	tcp, err := net.Listen("tcp", addr)
	if err != nil {
		return "", err
	}
	bound := tcp.Addr().String()
	udp, err := net.ListenPacket("udp", bound)
	if err == nil {
		err = udp.Close()
	}
	return bound, errors.Join(err, tcp.Close())
}

// checkClientPorts verifies the ports in OBJ_S3_RDMA_DEVICES.
func (n *node) checkClientPorts(context.Context) error {
	if err := s3rdma.CheckPorts(n.cfg.Settings); err != nil {
		return Refused{err}
	}
	return nil
}
