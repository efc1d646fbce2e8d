package bench

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"objstore/client"
)

// Names of operations and ways.
const (
	Put  = "put"
	Get  = "get"
	HTTP = "http"
	RDMA = "rdma"

	// PutGet writes Count new objects and reads each once, so that no cache serves them. It needs one Via and one round.
	PutGet = "put-get"
)

// Limits.
const (
	MaxConcurrency = 1024
	MaxRounds      = 100
	maxSizes       = 32
	maxCount       = 100_000_000
	keysOfWorker   = 4                      // that its puts write over again and again
	getObjects     = 16                     // prepared of each size, at most
	getBytes       = 1 << 30                // bytes of them, at most, unless it is one
	opTimeout      = 30 * time.Second       // of set-up and clean-up; transfers have Client.Timeout
	deleteTimeout  = 250 * time.Millisecond // added for each object to remove
	errorPause     = 20 * time.Millisecond  // after a failed operation, so that a dead server is not hammered
	maxReasons     = 32                     // of declines that are told apart
)

// Config is one run.
type Config struct {
	Client      client.Config // Endpoint is replaced by Endpoints
	Endpoints   []string      // requests are spread over them, and fail over between them
	Bucket      string        // made when it is not there
	Prefix      string        // of every key
	Op          string        // Put, Get or PutGet
	Sizes       []int64       // bytes
	Via         []string      // RDMA, HTTP
	Concurrency int
	Duration    time.Duration // of each size and way, all rounds together; 0 with Count
	Count       int64         // operations of each size and way instead; 0 with Duration
	Rounds      int           // slices that each size and way is measured in
	Verify      bool          // compare every byte: what is got, and what was put, by a get over HTTP
	Keep        bool          // leave the objects in place
	Memory      int64         // bytes that buffers may take

	// SharedBuffer gives the workers slices of one allocation in the Go heap, instead of a buffer each.
	SharedBuffer bool

	// Align makes each phase of PutGet start when the clock shows a multiple of it, so that several hosts measure together.
	Align time.Duration

	// Slice is called before and after each slice that is measured, from one goroutine; nil is none.
	Slice func(s Slice, begins bool)
}

// Slice is one stretch of one size and way.
type Slice struct {
	Size  int64
	Via   string
	Round int
}

// Validate returns every problem at once.
func (c *Config) Validate() error {
	var p []error
	bad := func(format string, args ...any) { p = append(p, fmt.Errorf(format, args...)) }
	if len(c.Endpoints) == 0 {
		bad("endpoint: none given")
	}
	if c.Op == PutGet && (c.Count < 1 || c.Rounds != 1 || len(c.Via) != 1) {
		bad("count: %s needs a count of at least 1, one round and one transport", PutGet)
	}
	if c.Op != Put && c.Op != Get && c.Op != PutGet {
		bad("op: invalid value %q; use put or get", c.Op)
	}
	if c.Bucket == "" || strings.ContainsAny(c.Bucket, "/?# ") {
		bad("bucket: invalid value %q; use a bucket name", c.Bucket)
	}
	if n := len(c.Sizes); n < 1 || n > maxSizes {
		bad("sizes: %d sizes given; give 1 to %d", n, maxSizes)
	}
	for _, s := range c.Sizes {
		if s < 1 || s > client.MaxBuffer {
			bad("sizes: invalid value %d; use 1 to %d bytes", s, client.MaxBuffer)
		}
	}
	if len(c.Via) == 0 {
		bad("via: none given, expected rdma, http or both")
	}
	for i, v := range c.Via {
		if v != RDMA && v != HTTP || slices.Contains(c.Via[:i], v) {
			bad("via: invalid value %q; use rdma or http, and list each at most once", v)
		}
	}
	if c.Concurrency < 1 || c.Concurrency > MaxConcurrency {
		bad("concurrency: invalid value %d; use 1 to %d", c.Concurrency, MaxConcurrency)
	}
	if c.Rounds < 1 || c.Rounds > MaxRounds {
		bad("rounds: invalid value %d; use 1 to %d", c.Rounds, MaxRounds)
	}
	if (c.Duration > 0) == (c.Count > 0) || c.Duration < 0 || c.Count < 0 || c.Count > maxCount {
		bad("duration %s and count %d: expected one of them, the count at most %d", c.Duration, c.Count, maxCount)
	}
	if need := c.memory(); need > c.Memory {
		bad("memory: %d workers with the largest size need %d bytes of buffers, %d are allowed; use less concurrency, smaller sizes or more memory", c.Concurrency, need, c.Memory)
	}
	return errors.Join(p...)
}

// memory is what the buffers and the pattern take, in bytes.
func (c *Config) memory() int64 {
	if len(c.Sizes) == 0 {
		return 0
	}
	buffers := int64(c.Concurrency)
	if c.Op == Put && c.Verify {
		buffers *= 2
	}
	return (buffers + 1) * slices.Max(c.Sizes)
}

// objects is how many objects of a size gets read.
func (c *Config) objects(size int64) int {
	return int(max(1, min(getObjects, getBytes/size)))
}
