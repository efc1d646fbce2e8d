package rdma

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"time"

	"objstore/shard"
)

// Direction is the way a body takes.
type Direction uint8

// The directions, seen from the client.
const (
	Get Direction = iota + 1 // the server writes to the client's memory
	Put                      // the server reads from it
)

// HeaderClosingRead negotiates the READ that ends each batch of WRITEs over DC and proves that they
// are in the client's memory (docs/rdma-protocol.md#the-closing-read). A client whose memory has relaxed
// ordering sends ClosingReadRequired. A node without the closing READ declines that request, as it
// does any unknown x-amz-rdma- header, before it touches the memory. A node with it sends
// ClosingReadSupported in the response to every transfer that it served.
const (
	HeaderClosingRead    = "X-Amz-Rdma-Closing-Read"
	ClosingReadRequired  = "required"
	ClosingReadSupported = "supported"
)

// Transfer is what a client asks for.
type Transfer struct {
	Direction Direction
	Token     Token
	Remote    string    // address and port of the HTTP connection's other end: the memory must be there too
	Proxied   bool      // the headers or OBJ_TRUSTED_PROXIES say that a proxy is at that end
	AccessKey string    // who signed
	Began     time.Time // when the request's headers had been read: all deadlines count from here
	Networks  *Networks // nil: the signer has no limit of its own
	Scattered bool      // a batched GET, whose Mover must take a Scatter
	Relaxed   bool      // the request has HeaderClosingRead: no WRITE counts without its closing READ
	Promise   Promise   // from a signed HeaderDirectPlacement
}

// Networks limits the memory that one user may name. It narrows the server's own rules and never widens them.
type Networks struct{ Prefixes []netip.Prefix }

// Server moves bodies between this node and clients' memory: whatever drives a NIC.
type Server interface {
	// Accept judges the requester and resolves its address, waiting for a few seconds at most. An error is a *Refusal:
	// with Denied it is answered 403, otherwise the request is declined with its reason. ctx is the request's; when it
	// ends, the mover has to stop posting.
	Accept(ctx context.Context, t *Transfer) (Mover, error)
	// Connect makes an RC connection. An error is a *Refusal.
	Connect(ctx context.Context, r *ConnectRequest) (Answer, error)
	// Probe tests a client's port. The class is nil if it is unknown.
	Probe(ctx context.Context, t *Transfer, nonce []byte) (class *PathOptions, err error)
	// MTUTo returns the RDMA MTU in bytes that a token's port must have, or 0 if that is unknown.
	MTUTo(t Token) int
}

// Mover is one accepted transfer. Its methods are called by one goroutine. The caller owns every slice before and after
// a call; none has to be registered memory.
type Mover interface {
	io.Reader // Put: the window's next bytes in order; io.EOF after its last
	io.Writer // Get: to the window's next bytes; returns when the bytes may be reused
	// Close returns when no posted work is left and says whether all that was written has been delivered. It must be
	// called before the request is answered, and may be called twice.
	Close() error

	// DMA returns the same transfer as one that uses pool buffers, or nil if it has no bytes.
	DMA() shard.GatherWriter
	// Placer returns the same transfer as one that storage nodes take part in, or nil if they do not.
	Placer() shard.Placer
	// SetLength is called before the first write of a GET, whose body may be shorter than the token's size.
	SetLength(n int64)
	// Scatter is called before the first write of a batched GET, with the places of its bodies.
	Scatter(destinations []shard.Destination) error
	// WritesEnded reports, after Close, whether every adapter that was given a write has confirmed
	// its end. A deadline that has passed is no confirmation.
	WritesEnded() bool
	// BytesPlaced returns, after Close, how many bytes storage nodes have written.
	BytesPlaced() int64
}

// Refusal is a Server's no.
type Refusal struct {
	Reason string // label of a metric: lower-case words with underscores, from the code only
	Denied bool   // the requester's address is not the memory's
	Err    error  // for the log

	Overload bool   // the node lacks capacity for now: 503 SlowDown, whatever Config.DeclineOK says
	Advice   string // cause and fix, shown to the client; may be empty
}

func (r *Refusal) Error() string {
	if r.Err == nil {
		return "rdma: " + r.Reason
	}
	return fmt.Sprintf("rdma: %s: %v", r.Reason, r.Err)
}

// Unwrap returns the cause.
func (r *Refusal) Unwrap() error { return r.Err }

// Failure is a Mover's error for a transfer that broke. The answer is 500 with HeaderReply 500.
// Clients retry or change rails on that value; they take a missing header for a server without RDMA.
type Failure struct {
	Reason string // the likely cause, for HeaderReason: lower-case words with underscores
	Advice string // cause and fix, shown to the client; may be empty
	Err    error  // for the log
}

func (f *Failure) Error() string { return f.Err.Error() }

// Unwrap returns the cause.
func (f *Failure) Unwrap() error { return f.Err }
