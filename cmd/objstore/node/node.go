// Package node forwards to objstore/node, for programs that were written against this import path.
//
// Deprecated: Import objstore/node.
package node

import (
	"context"

	"objstore/node"
)

// Config is one node's flags and settings.
type Config = node.Config

// Refused is an error about what the operator gave: flags, folders or addresses. Nothing was started.
type Refused = node.Refused

// Run runs a node until ctx ends (nil) or it fails.
func Run(ctx context.Context, cfg Config) error { return node.Run(ctx, cfg) }
