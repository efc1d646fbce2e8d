package server

import (
	"context"
	"net/http"

	"objstore/admin"
)

// Upgrader is what the upgrade routes ask of a node.
type Upgrader interface {
	// UpgradeStatus asks every member for its version. A member that does not answer is reported with its error.
	UpgradeStatus(ctx context.Context) (admin.Upgrade, error)
	// FinalizeUpgrade raises the cluster's format level to Upgrade.Target. It may be repeated. If a member does not
	// answer or does not support the level, the error is PreconditionFailed and names it.
	FinalizeUpgrade(ctx context.Context) (admin.Upgrade, error)
}

func (a *api) upgradeStatus(ctx context.Context, _ *http.Request) (any, error) {
	return a.node.UpgradeStatus(ctx)
}

func (a *api) finalizeUpgrade(ctx context.Context, _ *http.Request) (any, error) {
	return a.node.FinalizeUpgrade(ctx)
}
