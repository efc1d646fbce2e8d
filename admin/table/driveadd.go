package table

import (
	"fmt"
	"io"

	"objstore/admin"
)

// AddedDrive prints the result and the next action.
func AddedDrive(w io.Writer, d *admin.AddedDrive) error {
	verb, next := "is now", "Data moves to it automatically. To see the progress: objstore admin rebalance status"
	if d.Repeated {
		verb = "is already"
	}
	if d.Unlisted {
		next = fmt.Sprintf("Add %s to the data folders on the command line of node %s. No restart is needed.\n%s", d.Path, d.NodeName, next)
	}
	_, err := fmt.Fprintf(w, "%s %s drive %d of node %s.\nNext: %s\n", d.Path, verb, d.Drive, d.NodeName, next)
	return err
}
