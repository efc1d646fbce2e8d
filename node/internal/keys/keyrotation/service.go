// Package keyrotation replaces the cluster's CA, seal key, gossip key and node keys while it serves.
//
// Group 0 holds the phase (cluster.KeyRotation). Every node keeps its keyring in step with it, and
// saves it (member.go). The node that an administrator calls takes one step at a time, each only after
// every member has confirmed the one before (coordinator.go). It remembers nothing between steps, so
// any node can take the next. message.go has the one internode call. A Service is safe for concurrent use.
package keyrotation

import (
	"context"
	"log/slog"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/wire"
)

// Connections is what a rotation needs of the node's internode connections.
type Connections interface {
	// RetireConnections makes the outgoing connections that are open now take no more work.
	RetireConnections()
	// CloseRetired closes those that are idle, and returns how many are still open.
	CloseRetired() int
	// CloseRefused closes the incoming connections whose certificates are no longer accepted.
	CloseRefused(ctx context.Context) error
}

// Deps holds what a Service needs.
type Deps struct {
	Credentials *pki.Credentials
	Source      cluster.Source
	Caller      wire.Caller
	Connections Connections
	// SetGossipKeys replaces gossip's keys. The first one encrypts.
	SetGossipKeys func(keys [][]byte) error
	// Save durably writes Credentials to every working data folder. It fails if there is none.
	Save func(ctx context.Context) error
	Now  func() time.Time
	Log  *slog.Logger
}

// Service is one node's part in key rotations.
type Service struct {
	deps Deps

	turn    chan struct{} // full while a goroutine changes or saves the keyring; guards the fields below
	unsaved bool
	stale   bool   // connections of a forgotten generation may still be open
	retired uint32 // the generation for which the connections were last retired
}

// New returns a Service. Run starts it.
func New(deps Deps) *Service {
	// A folder that was away during a rotation has older keys, and the last process may have been
	// killed when only some folders had the newest.
	return &Service{deps: deps, turn: make(chan struct{}, 1), unsaved: deps.Credentials.Keyring().Rotated()}
}

// Serve registers the handler that a coordinator calls.
func (s *Service) Serve(handle func(wire.Method, wire.Role, wire.Handler)) {
	handle(wire.MethodKeyRotation, wire.RoleNode, s.handle)
}
