package table

import (
	"fmt"
	"io"
	"text/tabwriter"

	"objstore/admin"
)

// DriveTask prints the task for people.
func DriveTask(w io.Writer, t *admin.DriveTask) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	driveState := t.State
	if t.AwaitsRestart {
		driveState = awaitsRestart
	}
	fmt.Fprintf(tw, "drive\t%d of node %s, %s\n", t.Drive, nodeLabel(t.NodeName, t.Node), driveState)
	if t.Op != "" {
		state := "done"
		switch {
		case t.Running:
			state = "running"
		case t.Error != "":
			state = "failed: " + t.Error
		}
		fmt.Fprintf(tw, "%s\t%s\n", t.Op, state)
		if t.Op != admin.DriveReplace { // formatting checks no shards
			fmt.Fprintf(tw, "shards\t%d checked, %s, %d unknown (shards already queued for repair are skipped)\n", t.Checked, badShards(t), t.Unknown)
		}
	}
	if t.Repair != nil {
		fmt.Fprintf(tw, "repair\t%s in the whole cluster\n", *t.Repair)
	}
	if t.Note != "" {
		fmt.Fprintf(tw, "next\t%s\n", t.Note)
	}
	return tw.Flush()
}

// badShards describes the shards that the task found missing or corrupt, and what has become of them.
func badShards(t *admin.DriveTask) string {
	switch r := t.Repair; {
	case t.Bad == 0:
		return "0 missing or corrupt"
	case r != nil && r.Known && !r.Incomplete && r.Pending == 0 && r.Lost == 0:
		return fmt.Sprintf("%d repaired", t.Bad)
	}
	return fmt.Sprintf("%d found missing or corrupt and queued for repair", t.Bad)
}
