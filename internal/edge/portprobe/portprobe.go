// Package portprobe holds what the layers of a node share about port probes, with which a client
// finds the RDMA ports that reach the node (docs/rdma-protocol.md#port-probes).
package portprobe

import (
	"errors"
	"time"
)

const (
	// Path is where a client posts a probe.
	Path = "/-/rdma/probe"
	// Feature is the name in x-objstore-features.
	Feature = "rdma-probe"
	// HeaderMTU, in the response to a DC probe, is the node's RDMA MTU in bytes.
	HeaderMTU = "x-amz-rdma-mtu"
	// Op is the operation's name in metrics and logs.
	Op = "RDMAProbe"
	// NonceBytes is the length of the random value by which an InfiniBand port proves whose it is.
	NonceBytes = 16
	// Patience is how long a node waits for an answer. It allows for one lost packet on ConnectX.
	Patience = time.Second
)

// How a probe that was sent can fail.
var (
	ErrNoAnswer  = errors.New("the port did not answer")
	ErrOtherHost = errors.New("on the node's fabric, the port's LID belongs to another host")
)
