package read

import "io"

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

// CountDetour tells w, if it is a Placer, why the gateway sends n bytes itself.
func CountDetour(w io.Writer, why Detour, n int64) {
	if c, ok := w.(Placer); ok {
		c.CountDetour(why, n)
	}
}
