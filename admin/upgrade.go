package admin

import (
	"context"
	"fmt"
)

// Upgrade is the state of a rolling upgrade. It is finalized when Format equals Target.
type Upgrade struct {
	Format uint32        `json:"format"` // the cluster's format level
	Target uint32        `json:"target"` // the highest level that any node supports
	Nodes  []NodeVersion `json:"nodes"`
}

// NodeVersion is what one node runs. If Error is set, the fields between Name and Error are unknown.
type NodeVersion struct {
	ID           uint32 `json:"id"`
	Name         string `json:"name"`
	Version      string `json:"version"`
	OldestFormat uint32 `json:"oldest_format"`
	NewestFormat uint32 `json:"newest_format"`
	FolderFormat uint32 `json:"folder_format"` // the level that a binary must support to open the node's folders
	Error        string `json:"error,omitempty"`
	// TooOld means that the node runs a release before 0.6, and so cannot serve together with the answering node.
	TooOld bool `json:"too_old,omitempty"`
}

// Blockers returns one clause for each node that prevents finalizing.
func (u *Upgrade) Blockers() []string {
	var blockers []string
	for _, n := range u.Nodes {
		if n.Error != "" {
			blockers = append(blockers, fmt.Sprintf("node %s: %s", n.Name, u.NodeNames().Annotate(n.Error)))
		} else if n.NewestFormat < u.Target {
			blockers = append(blockers, fmt.Sprintf("node %s supports only level %d", n.Name, n.NewestFormat))
		}
	}
	return blockers
}

// UpgradeStatus returns the cluster's format level and the version of every node.
func (c *Client) UpgradeStatus(ctx context.Context) (Upgrade, error) {
	var v Upgrade
	return v, c.call(ctx, "GET", "/v1/upgrade", "", &v)
}

// FinalizeUpgrade raises the cluster's format level. Afterwards no node can be rolled back.
func (c *Client) FinalizeUpgrade(ctx context.Context) (Upgrade, error) {
	var v Upgrade
	return v, c.call(ctx, "POST", "/v1/upgrade/finalize", "", &v)
}
