package node

import (
	"context"
	"errors"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"objstore/node/internal/membership/startguard"
)

// commitSlack is added to the retry deadline for the time that a write waits for its other shards.
const commitSlack = 5 * time.Second

func newGuard(cfg Config, o *owner) (*startguard.Guard, error) {
	return startguard.New(startguard.Config{Self: o.Node, Credentials: o.Credentials, Dirs: usableDirs(o.folders), First: o.First, Member: o.Member,
		Names: o.Names, Moved: cfg.Moved || len(cfg.Forsake) > 0, Settle: cfg.Settings.RetryDeadline + commitSlack, Now: time.Now, Log: cfg.Log})
}

func (s *storage) guardDeps() startguard.Deps {
	return startguard.Deps{View: s.group0.View, Peers: s.member.Peers, Resolve: s.member.Resolve, Registered: s.member.Registered,
		Network: s.transport, Share: s.drives.ShareAny, Inventory: s.drives.RestartInventories, InventoryRecorded: s.drives.InventoriesRecorded}
}

// awaitTurn returns when this process may act as the node. Meanwhile it can also learn that the node is no member any more.
func (p *process) awaitTurn(ctx context.Context, s *storage) error {
	p.essential(ctx, s.guard.Run)
	p.essential(ctx, func(ctx context.Context) error { return s.member.WatchExclusion(ctx, s.drives) })
	p.background(ctx, func(ctx context.Context) { s.member.StopIfRemoved(ctx, s.group0, p.fatal) })
	for slow := time.After(slowStep); ; {
		select {
		case <-s.guard.Ready():
			return nil
		case <-slow: // the other nodes may be started only after this one
			p.notify(daemon.SdNotifyReady + "\nSTATUS=Waiting for the other nodes to accept this node's new address")
		case err := <-p.failure:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// IsDuplicate reports whether Run returned err because another process acts as the same node.
func IsDuplicate(err error) bool { return errors.As(err, new(*startguard.TwinError)) }
