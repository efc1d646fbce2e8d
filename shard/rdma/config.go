package rdma

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"objstore/internal/ident"
	"objstore/internal/verbs"
	"objstore/internal/verbs/rdmaport"
	"objstore/internal/wire"
	"objstore/shard"
)

// Limits and starting values. Those that both sides must agree on travel in the hello.
const (
	queuePairs   = 4         // of one endpoint: several streams, several ECMP paths
	chunkSize    = 256 << 10 // bytes of one READ; a multiple of the block size
	minChunk     = 64 << 10  // of what the other side reads: an offer's READs always fit into the credits
	queueDepth   = 64        // work requests of one queue pair
	minDepth     = 2         // READs of 1 MiB that crosses slabs on both sides: 6 of the 8 credits
	maxPieces    = 4         // of one offer: 1 MiB touches at most two slabs
	maxSlots     = 4096      // READs in flight of one rail
	ackTimeout   = 16        // 4.096 µs × 2^16 = 268 ms: longer than PFC watchdogs pause
	retryCount   = 6         // 7 would be for ever on rxe
	minRNRTimer  = 20        // 10.24 ms: only Soft-RoCE asks for it, when it could not send; by then what it did send is taken in
	hopLimit     = 64
	probeSize    = 4096                   // bytes: a packet of the largest MTU
	maxRdAtomic  = queueDepth             // READs outstanding of one queue pair, where both devices allow it
	helloTimeout = 8 * time.Second        // for one call of the handshake; RTR towards a silent address alone takes one
	readyTimeout = 15 * time.Second       // from a hello's reply to its ready
	crossedWait  = 500 * time.Millisecond // for the other side's hello, which goes on
	strangeFor   = 2 * time.Second        // that the other side may name a connection that is not this one
	stallLimit   = 3 * time.Second        // without any completion: a ConnectX retries for slightly longer
	stallEnded   = time.Second
	drainLimit   = 5 * time.Second       // for flushed completions
	closingTries = 3                     // of destroying a queue pair once the Fabric is closed
	pollFor      = 20 * time.Microsecond // that a queue is polled before its event is armed, where completions come as close
	paceMost     = time.Millisecond      // a longer gap between completions counts as this
	paceWeight   = 8                     // of the gaps before the last one
	postBatch    = 16                    // READs posted in one go
	pollBatch    = 64                    // completions taken at one time
	connectWait  = 2 * time.Second       // that an offer waits for a path that is connecting
	youngFor     = 5 * time.Second       // a path that has not failed yet is worth waiting for
	circuitAfter = 3                     // failures in a row
	minCooldown  = 100 * time.Millisecond
	maxCooldown  = 30 * time.Second
	higherWaits  = 1500 * time.Millisecond // the node with the higher number lets the other begin
	provenAfter  = 10 * time.Second        // an endpoint that lived so long ends the row of failures; a path with losses moves bytes and fails all the same
	permitWait   = 2 * time.Second         // for a permit: a caller has to have time left for TCP
	peerShare    = 2                       // one peer's READs take 1/peerShare of the budget at most: a slow path must not stop the others
	slabSize     = verbs.MemoryAlign
)

// MinInflight is the smallest budget, in bytes: one offer.
const MinInflight = 1 << 20

// RailConfig names one device port: device[:port][@address].
type RailConfig struct {
	Device  string
	Port    int        // from 1
	Address netip.Addr // picks the GID; invalid: Config.Prefer, or by route
}

func (r RailConfig) name() rdmaport.Name {
	return rdmaport.Name{Device: r.Device, Number: r.Port, Addr: r.Address}
}

func (r RailConfig) String() string { return r.name().String() }

// ParseRails reads a comma-separated list of device[:port][@address].
func ParseRails(s string) ([]RailConfig, error) {
	var rails []RailConfig
	for _, word := range strings.Split(s, ",") {
		if word = strings.TrimSpace(word); word == "" {
			continue
		}
		name, addr, at := strings.Cut(word, "@")
		name, port, colon := strings.Cut(name, ":")
		r := RailConfig{Device: name, Port: 1}
		if name == "" || strings.ContainsAny(name, "/ ") {
			return nil, fmt.Errorf("read %q, expected device[:port][@address]", word)
		}
		if colon {
			n, err := strconv.ParseUint(port, 10, 8)
			if err != nil || n == 0 {
				return nil, fmt.Errorf("read port %q in %q, expected 1 to 255", port, word)
			}
			r.Port = int(n)
		}
		if at {
			a, err := netip.ParseAddr(addr)
			if err != nil {
				return nil, fmt.Errorf("read address %q in %q: %w", addr, word, err)
			}
			r.Address = a.Unmap()
		}
		rails = append(rails, r)
	}
	return rails, nil
}

// Config is what a Fabric is told.
type Config struct {
	Start    ident.ID       // random for each process start
	Library  *verbs.Library // loaded
	Rails    []RailConfig   // empty: every port that is in use
	Memory   *verbs.Memory  // what may be offered from and pulled into; it outlives the Fabric
	Inflight int64          // bytes in flight into one device, at least MinInflight
	Class    int            // traffic class 0–255; ClassAuto
	Caller   wire.Caller
	Prefer   netip.Addr // where a port has several GIDs and none was named: this one
	// Lossless finds the lossless class of a network interface, for ClassAuto, within a time limit of its own. nil: it
	// cannot be found out.
	Lossless func(ctx context.Context, netdev string) (Class, error)

	// Priority returns the service level that goes with a numeric Class on a network interface. nil: 0.
	Priority func(ctx context.Context, netdev string, class uint8) (uint8, error)

	ServiceLevel *uint8 // 0 to 15; nil: that of the class on Ethernet, 0 on InfiniBand
	PKey         uint16 // InfiniBand partition; 0: the port's first full membership
	Require      bool   // failed pulls are not repeated over TCP: the backup rail is tried however late, and offers wait for a reconnect
	Plan         *Plan  // from NewPlan with this Config; nil: New makes it

	// RetryPause is the time before the first try to reopen a failed device. A skipped port and a
	// failed destroy are retried after half of it. The pauses then double. 0 is adapter.FirstPause.
	RetryPause time.Duration

	OnEvent func(Event) // must not block; nil: nobody listens

	depth   int            // work requests of one queue pair, at least minDepth; 0: queueDepth
	subnets []netip.Prefix // stand in for the kernel's addresses and routes; nil: ask the kernel
}

// work is how many work requests an endpoint may have posted: its credits, and the depth of its completion queue.
func (c *Config) work() int {
	if c.depth != 0 {
		return queuePairs * c.depth
	}
	return queuePairs * queueDepth
}

// ClassAuto finds the traffic class of the lossless priority out from the host.
const ClassAuto = -1

// Event is something an operator may want to read.
type Event struct {
	Kind   string // of the code, for counters: rail_up, rail_down, path_up, path_down, path_failed, async, hello_refused, stuck (not destroyed; its memory is not lent)
	Rail   string
	Peer   ident.Node // 0: none
	Reason shard.Reason
	Err    error
}

// Validate returns every problem at once.
func (c *Config) Validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf("rdma: "+format, args...)) }
	if c.Start.IsZero() {
		bad("no process start id")
	}
	if c.Memory == nil {
		bad("no memory")
	}
	if c.Inflight < MinInflight {
		bad("in-flight budget of %d bytes, expected at least %d", c.Inflight, MinInflight)
	}
	if c.Class < ClassAuto || c.Class > 255 {
		bad("traffic class %d, expected auto or 0 to 255", c.Class)
	}
	if c.ServiceLevel != nil && *c.ServiceLevel > 15 {
		bad("service level %d, expected 0 to 15", *c.ServiceLevel)
	}
	if c.RetryPause < 0 {
		bad("retry pause of %v, expected 0 or more", c.RetryPause)
	}
	if c.Caller == nil {
		bad("no caller")
	}
	if c.depth != 0 && c.depth < minDepth {
		bad("queue pairs of %d work requests, expected at least %d", c.depth, minDepth)
	}
	return errors.Join(errs...)
}
