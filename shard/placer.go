package shard

import (
	"context"
	"io"

	"objstore/internal/ident"
)

// Placer is an RDMA client to whose memory the nodes that hold the bytes can write directly.
type Placer interface {
	io.Writer
	// Place has node read, verify and place p. Its window offsets are those that Locate returns.
	// Calls are concurrent. After an error the pieces are written instead, although the node may
	// still be putting the same bytes there.
	Place(ctx context.Context, node ident.Node, p *Placement) error
	// At makes off the place of the next byte written, counted from the response's first.
	At(off int64) error
	// PlacementLimits returns the limits for calls of PlaceBatch.
	PlacementLimits() PlacementLimits
	// PlaceBatch is Place for several placements. After an error, none of them counts as placed.
	PlaceBatch(ctx context.Context, node ident.Node, ps []Placement) error
	// Selective reports whether the gateway should send what it serves better: small ranges, hot
	// bytes and those of a slow drive. Otherwise everything is placed that can be.
	Selective() bool
	// Places reports whether node is likely to reach the client.
	Places(node ident.Node) bool
	// StopPlacing tells node to end this response's placements. It does not wait.
	StopPlacing(node ident.Node)
	// CountDetour records why the gateway sends n bytes itself. Calls are concurrent.
	CountDetour(why Detour, n int64)
	// Locate returns where byte at of the response belongs in the client's memory, and how many of
	// the n bytes from there on are adjacent, at least one. It may be called during a write.
	Locate(at, n int64) (offset, adjacent int64)
	// WriteSpansAt is GatherWriter's WriteSpans, with each span's position in the response.
	WriteSpansAt(spans []Span, at []int64) error
}

// PlacementLimits says how large a read's batches may be, and how many bytes it should have under way.
type PlacementLimits struct {
	Batch         int   // Batch is the most placements of one batch.
	BatchBytes    int64 // BatchBytes is the most that one batch reads. It is at least MaxPlacement.
	InFlightBytes int64 // InFlightBytes must be under way to keep the client's port busy.
}

// Detour says why bytes for an RDMA client pass the gateway, instead of being placed.
type Detour uint8

// The detours.
const (
	NoDetour        Detour = iota
	DetourSmall            // an inline object, or a range that is not worth placing
	DetourEncrypted        // only the gateway has the key
	DetourHot              // the cache serves the bytes
	DetourDegraded         // a data shard is missing, or its drive is not healthy
	DetourAvoided          // a holder is not expected to place for this client
	DetourFailed           // a placement of the same shard has failed
	DetourHedged           // a drive of a holder has delayed this response
	DetourNoPromise        // the client does not revoke its key
	DetourProxy            // the request came through a proxy
	Detours                // their number
)

var detourNames = [Detours]string{"none", "small", "encrypted", "hot", "degraded", "avoided",
	"failed", "hedged", "no_promise", "proxy"}

// String returns the detour's label in metrics.
func (d Detour) String() string { return detourNames[d] }
