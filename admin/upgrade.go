package admin

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"text/tabwriter"
)

// Upgrader is what the upgrade routes ask of a node.
type Upgrader interface {
	// UpgradeStatus asks every member for its version. A member that does not answer is reported with its error.
	UpgradeStatus(ctx context.Context) (Upgrade, error)
	// FinalizeUpgrade raises the cluster's format level to Upgrade.Target. It may be repeated. If a member does not
	// answer or does not support the level, the error is PreconditionFailed and names it.
	FinalizeUpgrade(ctx context.Context) (Upgrade, error)
}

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
	Version      string `json:"version"` // empty for the first release, which does not report it
	OldestFormat uint32 `json:"oldest_format"`
	NewestFormat uint32 `json:"newest_format"`
	FolderFormat uint32 `json:"folder_format"` // the level that a binary must support to open the node's folders
	Error        string `json:"error,omitempty"`
}

// Blockers returns one clause for each node that prevents finalizing.
func (u *Upgrade) Blockers() []string {
	var blockers []string
	for _, n := range u.Nodes {
		if n.Error != "" {
			blockers = append(blockers, fmt.Sprintf("node %s: %s", n.Name, u.nodeNames().Annotate(n.Error)))
		} else if n.NewestFormat < u.Target {
			blockers = append(blockers, fmt.Sprintf("node %s supports only level %d", n.Name, n.NewestFormat))
		}
	}
	return blockers
}

// WriteTable prints the state of the upgrade, the next action and the nodes.
func (u *Upgrade) WriteTable(w io.Writer) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintf(tw, "%s\n\nNODE\tNAME\tVERSION\tLEVELS\tFOLDERS\n", u.headline())
	for _, n := range u.Nodes {
		if n.Error != "" {
			fmt.Fprintf(tw, "%d\t%s\t?\t?\t? (%s)\n", n.ID, n.Name, u.nodeNames().Annotate(n.Error))
			continue
		}
		fmt.Fprintf(tw, "%d\t%s\t%s\t%d-%d\t%d\n", n.ID, n.Name, cmp.Or(n.Version, "first release"), n.OldestFormat, n.NewestFormat, n.FolderFormat)
	}
	return tw.Flush()
}

func (u *Upgrade) headline() string {
	if u.Format >= u.Target {
		return fmt.Sprintf("FINALIZED: the cluster is at format level %d.\nNext: No action needed.", u.Format)
	}
	var raised, silent, old []string
	for _, n := range u.Nodes {
		switch {
		case n.Error != "":
			silent = append(silent, n.Name)
		case n.NewestFormat < u.Target:
			old = append(old, n.Name)
		case n.FolderFormat > u.Format:
			raised = append(raised, n.Name)
		}
	}
	state := fmt.Sprintf("NOT FINALIZED: the cluster is at format level %d of %d.", u.Format, u.Target)
	if len(raised) > 0 {
		state += " Finalizing has begun, so " + enumerate("node", raised) + " cannot be rolled back."
	} else if len(silent) == 0 {
		state += " Every node can be rolled back."
	}
	var next []string
	if len(silent) > 0 {
		next = append(next, "Start "+enumerate("node", silent)+", or check the network.")
	}
	if len(old) > 0 {
		next = append(next, "Upgrade "+enumerate("node", old)+", one node at a time.")
	}
	return state + "\nNext: " + cmp.Or(strings.Join(next, " "), "objstore admin upgrade finalize")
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

func (a *api) upgradeStatus(ctx context.Context, _ *http.Request) (any, error) {
	return a.cfg.Upgrader.UpgradeStatus(ctx)
}

func (a *api) finalizeUpgrade(ctx context.Context, _ *http.Request) (any, error) {
	return a.cfg.Upgrader.FinalizeUpgrade(ctx)
}
