// Package keyrotation replaces the cluster's CA, seal key, gossip key and node keys while it serves.
//
// Every drive holds these keys, so removing a node does not help once a drive has left: the CA can
// certify any other node, which also defeats a revocation list. All keys therefore change together,
// as one generation. A node first accepts the new generation, then uses it, and then forgets the old
// one. The invariant is that every member accepts the generation that any other uses, also after a
// restart.
//
//   - The new secrets never enter group 0, because its log is on the drives, and the old seal key
//     would open them. They are pushed to the members' addresses, because anyone with an old
//     certificate could fetch them.
//   - If the node that takes a step lacks the new secrets in the trust phase, it creates another
//     generation. Nobody uses the first yet, so a crash of its maker needs no repair.
//   - An access key names the generation that sealed it. One that races with the switch is accepted,
//     resealed and listed as older. Once resealing is complete, group 0 refuses it, and the node does
//     not seal that secret again, because the log already has it under the old key.
//   - Nodes retire their outgoing connections and let transfers finish before they drop the old keys,
//     so the drop closes only connections that no member needs. An operator who cannot wait gives
//     them only transferGrace.
//   - A keyring also holds the sealed CA key and the former CA certificates, so that an older backup
//     can be restored when group 0 is lost.
//
// A rotation waits for a node that is down, which could otherwise return only by showing an old
// certificate, exactly as the lost drive would. It allows joins, because a small cluster can only
// replace a dead node. It does not drop the old keys by itself: the operator's repeated command would
// then begin a second rotation, and nobody would see the list of older access keys.
//
// Group 0 holds the phase (cluster.KeyRotation). Every node keeps its keyring in step with it, and
// saves it (member.go). The node that an administrator calls takes one step at a time, each only after
// every member has confirmed the one before (coordinator.go). It remembers nothing between steps, so
// any node can take the next. message.go has the one internode call. A Service is safe for concurrent use.
package keyrotation

import (
	"context"
	"log/slog"
	"sync/atomic"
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
	deps      Deps
	retiredAt atomic.Pointer[time.Time] // when the connections were last retired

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
