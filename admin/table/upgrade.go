package table

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"objstore/admin"
	"objstore/internal/format"
)

// Upgrade prints the state of the upgrade, the next action and the nodes.
func Upgrade(w io.Writer, u *admin.Upgrade) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintf(tw, "%s\n\nNODE\tNAME\tVERSION\tLEVELS\tFOLDERS\n", upgradeHeadline(u))
	for _, n := range u.Nodes {
		if n.Error != "" {
			fmt.Fprintf(tw, "%d\t%s\t?\t?\t? (%s)\n", n.ID, n.Name, u.NodeNames().Annotate(n.Error))
			continue
		}
		fmt.Fprintf(tw, "%d\t%s\t%s\t%d-%d\t%d\n", n.ID, n.Name, cmp.Or(n.Version, "?"), n.OldestFormat, n.NewestFormat, n.FolderFormat)
	}
	return tw.Flush()
}

func upgradeHeadline(u *admin.Upgrade) string {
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
		return "MIXED: this version cannot serve together with release 0.5, so some requests fail.\nNext: Upgrade " + enumerate("node", tooOld) + " now."
	} else if u.Format >= u.Target {
		return fmt.Sprintf("FINALIZED: the cluster is at format level %d.\nNext: No action needed.", u.Format)
	}
	state := fmt.Sprintf("NOT FINALIZED: the cluster is at format level %d of %d.", u.Format, u.Target)
	stopped := u.Format < format.Serving
	if stopped {
		state += fmt.Sprintf(" Below level %d, this version serves nothing until the upgrade is finalized.", format.Serving)
	}
	if len(raised) > 0 {
		state += " Finalizing has begun, so " + enumerate("node", raised) + " cannot be rolled back."
	} else if len(silent) == 0 {
		state += " Every node can be rolled back."
	}
	var next []string
	if len(silent) > 0 {
		next = append(next, "Start "+enumerate("node", silent)+", or check the network.")
	}
	if len(silent) > 0 && stopped {
		next = append(next, "If a node is lost for good, stop the others and run objstore recover --lost NODE.")
	} else if len(silent) > 0 {
		next = append(next, "If a node is lost for good, replace it before you finalize.")
	}
	if len(old) > 0 && stopped {
		next = append(next, "Stop all nodes, upgrade "+enumerate("node", old)+", and start them again.")
	} else if len(old) > 0 {
		next = append(next, "Upgrade "+enumerate("node", old)+", one node at a time.")
	}
	return state + "\nNext: " + cmp.Or(strings.Join(next, " "), "objstore admin upgrade finalize")
}
