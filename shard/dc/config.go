package dc

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"objstore/internal/edge/clientwait"
	"objstore/internal/verbs"
	"objstore/shard/adapter"
	"objstore/shard/internal/clientport"
	"objstore/shard/internal/staged"
)

// Defaults of what an operator may set.
const (
	DefaultKey          = 0xffeeddcc // DC access key of every known client; tokens do not carry it
	DefaultHopLimit     = 64
	DefaultTimeout      = 14 // with six retries, nominally 0.5 s; a ConnectX gives a peer up after about 3 s
	DefaultRetry        = 6
	DefaultInitiators   = 64 // for each rail
	DefaultStagingBytes = 64 << 20
)

// Deadlines, counted from when the request's headers had been read. Known clients give up after 10 s and reuse memory
// and keys: a write that lands later corrupts their next request. These are the defaults; internal/edge/clientwait extends them.
const (
	PostWindow = 5 * time.Second // nothing is posted later
	KillAfter  = 8 * time.Second // the initiator goes to ERR, and what was posted stops
)

const (
	slotSize     = 1 << 20                    // bytes of one work request, and of a piece of staging memory
	probeSize    = 4096                       // bytes read back at most
	probeEvery   = 60 * time.Second           // for a (GID, target)
	maxProbed    = 16384                      // pairs that are remembered; others are probed each time
	drainTimeout = time.Second                // for flushed completions of an initiator in ERR
	closeWait    = KillAfter + 2*drainTimeout // for open orders, when the fabric is closed

	handleWorkers = 8                // address handles being made at once: an unreachable one takes a second or more
	handlesOfPeer = 4                // each draws its own UDP source port, that is its path through the fabric
	handleLife    = 60 * time.Second //
	handleRefusal = 10 * time.Second // an unreachable peer is not tried again for this long
	maxPeers      = 4096             // with address handles
)

// Port names a port of a device.
type Port struct {
	Device string     // of the kernel, such as mlx5_0
	Number int        // from 1; 0 is every active port
	Addr   netip.Addr // picks the GID; with the zero Addr the route to each client does
}

// Config says what a Fabric uses. Zero values are the defaults above.
type Config struct {
	Ports        []Port // none: every active port of every device that has DC
	Key          uint64
	HopLimit     uint8
	Timeout      uint8 // code: 4.096 µs × 2^Timeout
	Retry        uint8 // 1–6
	Initiators   int   // for each rail
	StagingBytes int64

	Classes      Classifier // nil: traffic class and service level 0 for every address
	PKey         uint16     // InfiniBand partition; 0 is the port's first full membership
	EthernetOnly bool       // do not open InfiniBand ports

	// RetryPause is the time between checks of a port, and before the first retry after a failed
	// self-test or device. An initiator is retried after half of it. 0 is adapter.FirstPause.
	RetryPause time.Duration

	// Paths remembers which ports get no answer from which clients. Give shard/rc the same one. With
	// nil, the Fabric has its own.
	Paths *PathHealth

	// Buffers, if not nil, holds the pool buffers that transfers may use without staging (shard.DMA). Every port pins it
	// once more. It outlives the Fabric.
	Buffers *verbs.Memory
}

func (c *Config) fill() {
	if c.Classes == nil {
		c.Classes = Class{}
	}
	c.HopLimit = cmp.Or(c.HopLimit, DefaultHopLimit)
	c.Timeout = cmp.Or(c.Timeout, DefaultTimeout)
	c.Retry = cmp.Or(c.Retry, DefaultRetry)
	c.RetryPause = cmp.Or(c.RetryPause, adapter.FirstPause)
	c.Key = cmp.Or(c.Key, DefaultKey)
	c.Initiators = cmp.Or(c.Initiators, DefaultInitiators)
	c.StagingBytes = cmp.Or(c.StagingBytes, DefaultStagingBytes)
}

// Validate names every problem at once.
func (c Config) Validate() error {
	c.fill()
	var errs []error
	for _, r := range []struct {
		name           string
		got, low, high int64
	}{
		{"Timeout", int64(c.Timeout), 8, 20}, {"Retry", int64(c.Retry), 1, 6}, {"Initiators", int64(c.Initiators), 1, 1024},
		{"StagingBytes", c.StagingBytes, 4 << 20, 128 << 30},
	} {
		if r.got < r.low || r.got > r.high {
			errs = append(errs, fmt.Errorf("dc: %s is %d, expected %d to %d", r.name, r.got, r.low, r.high))
		}
	}
	if c.RetryPause < 0 {
		errs = append(errs, fmt.Errorf("dc: RetryPause is %v, expected 0 or more", c.RetryPause))
	}
	return errors.Join(errs...)
}

// ErrNoDC: no adapter has the DC transport, among those that were named where any were.
var ErrNoDC = errors.New("no adapter with DC (ConnectX-5 or later)")

// What Lease refuses with.
var (
	ErrBusy        = staged.ErrBusy
	ErrStaging     = staged.ErrStaging
	ErrUnreachable = clientport.ErrUnreachable
	ErrDown        = clientport.ErrDown
	ErrSelfTest    = clientport.ErrSelfTest // always wrapped together with ErrDown
)

// How an order fails, besides verbs.Status of a work request.
var (
	ErrLate         = clientwait.ErrLate
	ErrStopped      = clientwait.ErrStopped
	ErrNotDelivered = errors.New("the client's memory does not hold what was written and acknowledged: the RDMA MTUs of both sides differ")
	ErrWindow       = staged.ErrWindow
	ErrStuck        = staged.ErrStuck
)
