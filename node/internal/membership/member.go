package membership

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"objstore/cluster"
	"objstore/cluster/gossip"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/node/internal/membership/firststart"
	"objstore/node/internal/network/addressbook"
	"objstore/node/internal/retrylog"
	"objstore/node/internal/storage/folder"
)

// Drives is the part of the drive manager that membership uses.
type Drives interface {
	SetPreviousStart(ident.ID)
	SetRegistered()
	Share(ctx context.Context, name string, value any) error
}

// Member is a running node's membership.
type Member struct {
	id         *Identity
	view       func() *cluster.View
	book       *addressbook.Book
	log        *slog.Logger
	changed    chan struct{}
	registered atomic.Bool
	gossip     atomic.Pointer[gossip.Gossip]
	gossipKeys sync.Mutex // held while gossip starts, and while its keys change
}

// New returns the membership of id. view returns the newest cluster map, and is not called yet. onMoved is called when
// another node announces a new address, and must not block.
func New(id *Identity, view func() *cluster.View, onMoved func(ident.Node), log *slog.Logger) *Member {
	m := &Member{id: id, view: view, log: log, changed: make(chan struct{}, 1)}
	m.book = addressbook.New(addressbook.Config{Self: id.Node, Credentials: id.Credentials, View: view, Seeds: id.Seeds, Member: id.Member,
		Names: id.Names, Log: log, OnChange: func(moved ident.Node) {
			onMoved(moved)
			if g := m.gossip.Load(); g != nil {
				g.Rejoin()
			}
		}})
	return m
}

// Serve registers the handlers with which nodes exchange their addresses and learn of their removal.
func (m *Member) Serve(handle func(wire.Method, wire.Role, wire.Handler)) {
	handle(wire.MethodAddresses, wire.RoleNode, m.book.Handle)
	handle(wire.MethodStanding, wire.RoleNone, firststart.StandingHandler(m.standing))
	handle(wire.MethodExcluded, wire.RoleNone, m.handleExcluded)
}

// Resolve returns a node's internode address.
func (m *Member) Resolve(id ident.Node) (string, bool) { return m.book.Resolve(id) }

// Peers lists the other nodes whose addresses are known.
func (m *Member) Peers() []ident.Node { return m.book.Peers() }

// Allow reports whether a node may connect, which it may until group 0 removes it or a recovery shuts it out.
func (m *Member) Allow(id ident.Node) bool {
	v := m.view()
	n := v.Nodes[id]
	return (n == nil || !n.Removed) && !v.Excluded(id)
}

// Registered reports whether group 0 knows this start. Until then, the node must not write shards.
func (m *Member) Registered() bool { return m.registered.Load() }

// ViewChanged tells the member that the cluster map has changed. It does not block.
func (m *Member) ViewChanged() {
	m.book.ViewChanged()
	retry.Signal(m.changed)
}

// Found applies the first commands of a new cluster. The node must have the first replica of group 0.
func (m *Member) Found(ctx context.Context, source cluster.Source) error {
	for _, cmd := range m.id.founding {
		if err := retrylog.Command(ctx, source, m.log, cmd); err != nil {
			return fmt.Errorf("creating the cluster: %s: %w", cmd.Op, err)
		}
	}
	return folder.RemoveState(m.id.foundingDir, folder.FoundingFile)
}

// Run registers this start in group 0, and keeps the address book and the saved seeds current until ctx ends. It first fences the drives in
// forsaken, so that nothing new is placed on them. An error means that the cluster refuses this node.
func (m *Member) Run(ctx context.Context, source cluster.Source, drives Drives, forsaken []ident.Drive) error {
	var discovery sync.WaitGroup
	defer discovery.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	discovery.Go(func() { m.book.Run(ctx, source) })
	if err := m.register(ctx, source, drives, forsaken); err != nil {
		if ctx.Err() != nil || removedIn(m.view(), m.id.Node.ID) { // StopIfRemoved gives the better message
			return nil
		}
		return err
	}
	m.registered.Store(true)
	drives.SetRegistered()
	m.log.Info("registered in group 0", "index", m.view().Index)
	if v := m.view(); v.NeedsFinalize() {
		m.log.Warn("not serving: " + v.FinalizeAdvice())
	}
	var saved folder.Seeds
	for rackRecorded := false; ; {
		rackRecorded = rackRecorded || m.recordRack(ctx, source)
		if seeds := folder.SeedsOf(m.view(), m.id.Node.ID); saved == nil || !maps.Equal(seeds, saved) {
			if err := drives.Share(ctx, folder.SeedsFile, seeds); err != nil && ctx.Err() == nil {
				m.log.Warn("could not save the members' addresses in every data folder", "error", err)
			}
			saved = seeds
		}
		if !retry.Wait(ctx, m.changed, time.Hour) {
			return nil
		}
	}
}

func (m *Member) register(ctx context.Context, source cluster.Source, drives Drives, forsaken []ident.Drive) error {
	const notRegistered = "this node is not registered yet; retrying"
	self := m.id.Node
	var v *cluster.View
	err := retrylog.Until(ctx, m.log, notRegistered, func(ctx context.Context) (err error) {
		if v, err = source.Sync(ctx); err == nil && v.Nodes[self.ID] == nil {
			err = oerr.Errorf("membership.register", oerr.Unavailable, "group 0 does not list node %d", self.ID)
		}
		return err
	})
	if err != nil {
		return err
	}
	drives.SetPreviousStart(v.Nodes[self.ID].StartID)
	for _, id := range forsaken {
		if d := v.Drives[id]; d != nil && d.State == cluster.DriveActive {
			fence := &cluster.Drive{ID: id, Incarnation: d.Incarnation, State: cluster.DriveFenced}
			if err := retrylog.Command(ctx, source, m.log, &cluster.Command{Op: cluster.OpDriveState, Drive: fence}); err != nil {
				return err
			}
		}
	}
	return retrylog.Until(ctx, m.log, notRegistered, func(ctx context.Context) error { return m.book.Register(ctx, source) })
}
