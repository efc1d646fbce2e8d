// Package bucketpin ties a request to the buckets that it was authorized for. A bucket can be deleted and its name reused
// by another user between authorization and use, so code that resolves a name checks the result here.
package bucketpin

import (
	"context"
	"sync"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// Context is a context that can hold pins. Set Context.Context before use. It is safe for concurrent use.
type Context struct {
	context.Context //nolint:containedctx // it is a context itself
	mu              struct {
		sync.Mutex
		pins [2]pin // a request names its own bucket, and at most a copy source
	}
}

type pin struct {
	name string
	id   ident.ID
}

type contextKey struct{}

// Value implements context.Context.
func (c *Context) Value(key any) any {
	if key == (contextKey{}) {
		return c
	}
	return c.Context.Value(key)
}

// Pin records the bucket that a name meant when the request was authorized. The first pin of a name counts. It does
// nothing unless ctx derives from a Context.
func Pin(ctx context.Context, name string, id ident.ID) {
	c, ok := ctx.Value(contextKey{}).(*Context)
	if !ok {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.mu.pins {
		switch p := &c.mu.pins[i]; p.name {
		case name:
			return
		case "":
			*p = pin{name, id}
			return
		}
	}
}

// Check returns Unavailable if the name is pinned to another bucket. The client's retry is then authorized anew.
func Check(ctx context.Context, name string, id ident.ID) error {
	c, ok := ctx.Value(contextKey{}).(*Context)
	if !ok {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.mu.pins {
		if p.name == name && p.id != id {
			return oerr.ByClient(oerr.Errorf("bucketpin", oerr.Unavailable, "bucket %q was deleted and created again during the request", name))
		}
	}
	return nil
}
