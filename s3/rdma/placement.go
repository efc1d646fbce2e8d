package rdma

import (
	"strconv"
	"strings"
)

// With direct placement, storage nodes write to the client's memory. One that freezes just before
// it rings its adapter's doorbell can write at any later time, and only the client can stop that: by
// revoking the memory key. These headers agree on it (docs/rdma-protocol.md#direct-placement).
//
// Invariant: a request that carries a Promise revokes its key unless its response says WritesEnded.
const (
	// HeaderDirectPlacement carries a Promise. It counts only if the signature covers it. Its name
	// is outside x-amz-, because release 0.1 refuses unknown headers with that prefix.
	HeaderDirectPlacement = "X-Objstore-Direct-Placement"
	// HeaderWrites is in every response to a read with a token.
	HeaderWrites = "X-Amz-Rdma-Writes"
	// WritesEnded means that every write for the request is proven to be over.
	WritesEnded = "ended"
	// WritesOpen means that a write may still arrive.
	WritesOpen = "open"
	// HeaderBytesPlaced is the part of HeaderBytes that storage nodes wrote. It is absent if that is 0.
	HeaderBytesPlaced = "X-Amz-Rdma-Bytes-Placed"
)

const promiseRevocable = "revocable"

// Promise is what a client states in HeaderDirectPlacement. The zero Promise states nothing.
type Promise struct {
	Revocable bool // the client revokes the token's key unless the response says WritesEnded
	Mbps      int  // the rate of the token's port in Mbit/s; 0 if unknown
}

// String returns the header's value, such as "revocable; mbps=400000", or "" unless p is Revocable.
func (p Promise) String() string {
	switch {
	case !p.Revocable:
		return ""
	case p.Mbps <= 0:
		return promiseRevocable
	}
	return promiseRevocable + "; mbps=" + strconv.Itoa(p.Mbps)
}

// ParsePromise reads the values of HeaderDirectPlacement. A value that it does not understand
// promises nothing, which is always safe. It ignores unknown parameters and an invalid rate.
func ParsePromise(values []string) Promise {
	if len(values) != 1 {
		return Promise{}
	}
	kind, params, _ := strings.Cut(values[0], ";")
	if strings.TrimSpace(kind) != promiseRevocable {
		return Promise{}
	}
	p := Promise{Revocable: true}
	for param := range strings.SplitSeq(params, ";") {
		if text, ok := strings.CutPrefix(strings.TrimSpace(param), "mbps="); ok {
			if mbps, err := strconv.ParseUint(text, 10, 31); err == nil {
				p.Mbps = int(mbps)
			}
		}
	}
	return p
}
