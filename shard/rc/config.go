package rc

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"objstore/internal/verbs"
	"objstore/shard/adapter"
	"objstore/shard/dc"
)

const (
	sendDepth    = 8               // work requests of a connection that only stages: more than a transfer's slots
	maxRdAtomic  = 128             // the largest power of two that the attribute holds
	minRNRTimer  = 12              // 0.64 ms; nothing is received here, the attribute has to have a value
	builders     = 32              // connections being made at once: a silent address blocks the kernel for a second
	connectLimit = 3 * time.Second // for making one; the kernel's own end may come later, off the request's path
	drainLimit   = time.Second     // for flushed completions of a queue pair in ERR
	maxPause     = time.Minute     // between tries to destroy a queue pair, at most
	closeWait    = dc.KillAfter + 2*drainLimit
	maxWindow    = 1<<32 - 1 // bytes: what immediate data can count
)

// Config says what a Fabric uses. Zero values of the numbers are shard/dc's defaults.
type Config struct {
	Ports    []dc.Port // none: every active port of every device
	HopLimit uint8
	Timeout  uint8 // code: 4.096 µs × 2^Timeout, 8 to 20
	Retry    uint8 // 1–6

	Classes      dc.Classifier // nil: traffic class and service level 0 for every address
	PKey         uint16        // InfiniBand partition; 0 is the port's first full membership
	EthernetOnly bool          // do not open InfiniBand ports

	// RetryPause is the time between checks of a port, and before the first retry after a failed
	// self-test or device. A failed destroy is retried after half of it. 0 is adapter.FirstPause.
	RetryPause time.Duration

	// Paths remembers which ports get no answer from which clients. Give shard/dc the same one. With
	// nil, the Fabric has its own.
	Paths *dc.PathHealth

	// Buffers, if not nil, holds the pool buffers that transfers may use without staging (shard.DMA). Every port pins it
	// once more. It outlives the Fabric.
	Buffers *verbs.Memory
}

func (c *Config) fill() {
	if c.Classes == nil {
		c.Classes = dc.Class{}
	}
	c.RetryPause = cmp.Or(c.RetryPause, adapter.FirstPause)
	for _, d := range []struct {
		p *uint8
		v uint8
	}{{&c.HopLimit, dc.DefaultHopLimit}, {&c.Timeout, dc.DefaultTimeout}, {&c.Retry, dc.DefaultRetry}} {
		if *d.p == 0 {
			*d.p = d.v
		}
	}
}

// Validate names every problem at once.
func (c Config) Validate() error {
	c.fill()
	var errs []error
	if c.Timeout < 8 || c.Timeout > 20 {
		errs = append(errs, fmt.Errorf("rc: Timeout is %d, expected 8 to 20", c.Timeout))
	}
	if c.Retry > 6 {
		errs = append(errs, fmt.Errorf("rc: Retry is %d, expected 1 to 6: 7 is for ever on some adapters", c.Retry))
	}
	if c.RetryPause < 0 {
		errs = append(errs, fmt.Errorf("rc: RetryPause is %v, expected 0 or more", c.RetryPause))
	}
	return errors.Join(errs...)
}

// Side is one end of a connection.
type Side struct {
	GID      verbs.GID
	LID      uint16 // InfiniBand; 0 is Ethernet
	QPN      uint32 // 24 bits
	PSN      uint32 // 24 bits, of what this end sends
	MTU      verbs.MTU
	RdAtomic uint8 // READs answered at once (the client's), or outstanding (this node's)
	Global   bool  // InfiniBand: the client asks for a GRH, or this node's end uses one

	// How this node's end marks its packets. Both are ignored in a client's Side.
	TrafficClass, ServiceLevel uint8

	OtherPorts uint8 // of this node, which may serve the client too; ignored in a client's Side
}

// How connections end, besides verbs.Status of a work request and dc's errors.
var (
	ErrGone     = errors.New("the connection has ended")
	ErrInUse    = errors.New("the connection is carrying another transfer")
	errPortDown = errors.New("the port went down")
	errMoved    = errors.New("the port's address or MTU changed")
)
