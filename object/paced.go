package object

import (
	"context"
	"io"
	"time"
)

// PacedWriter is a writer that does not block the engine while its client takes nothing.
//
// A blocked Write would keep the engine's buffer for as long as the client likes. So the engine
// offers bytes for a limited time. If the client does not take them, the engine frees its buffers,
// waits, and reads the rest again. An ordinary writer holds the buffers while it blocks.
type PacedWriter interface {
	io.Writer
	// Offer writes a prefix of p, and returns its length. It returns a short count without an
	// error if the client has not made room by the deadline. It does not keep p. After Wait, it
	// takes the first 64 KiB without waiting, in however many calls they come.
	Offer(p []byte, deadline time.Time) (int, error)
	// Wait returns when the connection has taken everything that Offer accepted, and at once if
	// it already has. The engine holds no buffer meanwhile.
	Wait(ctx context.Context) error
}
