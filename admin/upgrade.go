package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"objstore/internal/base/plural"
	"objstore/internal/format"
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

// Assess describes the state of the upgrade and the next action.
func (u *Upgrade) Assess() (state, advice string) {
	var raised, silent, old, tooOld []string
	for _, n := range u.Nodes {
		switch {
		case n.Error != "":
			silent = append(silent, n.Name)
		case n.TooOld && u.Format >= format.Serving:
			tooOld = append(tooOld, n.Name)
		case n.NewestFormat < u.Target:
			old = append(old, n.Name)
		case n.FolderFormat > u.Format:
			raised = append(raised, n.Name)
		}
	}
	if len(tooOld) > 0 {
		return "MIXED: this version cannot serve together with release 0.5, so some requests fail.", "Upgrade " + plural.Enumerate("node", tooOld) + " now."
	} else if u.Format >= u.Target {
		return fmt.Sprintf("FINALIZED: the cluster is at format level %d.", u.Format), "No action needed."
	}
	state = fmt.Sprintf("NOT FINALIZED: the cluster is at format level %d of %d.", u.Format, u.Target)
	stopped := u.Format < format.Serving
	if stopped {
		state += fmt.Sprintf(" Below level %d, this version serves nothing until the upgrade is finalized.", format.Serving)
	}
	if len(raised) > 0 {
		state += " Finalizing has begun, so " + plural.Enumerate("node", raised) + " cannot be rolled back."
	} else if len(silent) == 0 {
		state += " Every node can be rolled back."
	}
	var next []string
	if len(silent) > 0 {
		next = append(next, "Start "+plural.Enumerate("node", silent)+", or check the network.")
	}
	if len(silent) > 0 && stopped {
		next = append(next, "If a node is lost for good, stop the others and run objstore recover --lost NODE.")
	} else if len(silent) > 0 {
		next = append(next, "If a node is lost for good, replace it before you finalize.")
	}
	if len(old) > 0 && stopped {
		next = append(next, "Stop all nodes, upgrade "+plural.Enumerate("node", old)+", and start them again.")
	} else if len(old) > 0 {
		next = append(next, "Upgrade "+plural.Enumerate("node", old)+", one node at a time.")
	}
	return state, cmp.Or(strings.Join(next, " "), "objstore admin upgrade finalize")
}

// UpgradeStatus returns the cluster's format level and the version of every node.
func (c *Client) UpgradeStatus(ctx context.Context) (Upgrade, error) {
	var v Upgrade
	return v, c.call(ctx, "GET", "/v1/upgrade", "", &v)
}

// FinalizeUpgrade raises the cluster's format level. Afterwards no node can be rolled back.
func (c *Client) FinalizeUpgrade(ctx context.Context) (Upgrade, error) {
	var v Upgrade
	var unanswered bool
	err := c.each(ctx, func(endpoint string) error { // Unlike other changes, it can be repeated at the next node.
		sent, err := c.oneTraced(ctx, endpoint, "POST", "/v1/upgrade/finalize", "", nil, &v)
		unanswered = unanswered || (sent && errors.As(err, new(transportError)))
		return err
	})
	if err != nil && unanswered {
		err = fmt.Errorf("%w\nA node got the request but did not answer, so finalizing may have begun. "+
			"Run objstore admin upgrade status, or run this command again", err)
	}
	return v, err
}
