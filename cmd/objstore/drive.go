package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/cluster"
	"objstore/internal/base/parse"
	"objstore/internal/base/retry"
	"objstore/internal/oerr"
)

const drivePoll = time.Second // between two questions how far a task came

// driveOptions are the flags of objstore admin drive.
type driveOptions struct {
	adminOptions
	path    string
	wait    bool
	abandon bool
}

func newAdminDrive(e env) *cobra.Command {
	c := newParent("drive", "list, add, check, fence, replace, drain or remove drives",
		"List, add, check, fence, replace, drain or remove drives. DRIVE is a number from the list.")
	c.Example = `  objstore admin drive status 4
  objstore admin drive replace 4 --path /mnt/new --endpoint http://10.0.0.1:9001`
	c.AddCommand(
		newDriveList(e),
		newDriveAdd(e),
		newDriveCommand(e, admin.DriveStatus, "show a drive's state and the progress of its last task", `
Show the drive's state and the progress of its last task since its node started.`),
		newDriveCommand(e, admin.DriveCheck, "verify every shard that belongs on a drive", `
Read every shard that belongs on the drive, as fast as the client load allows. Missing and corrupt shards are
queued for repair.`),
		newDriveCommand(e, admin.DriveLift, "verify a fenced drive and allow writes to it again", `
Verify the drive as admin drive check does, then lift its fence if the state of every shard is known. Missing and corrupt
shards are then rebuilt on it. It can receive metadata replicas again.

A drive that has failed is opened again first; its node needs no restart. A drive that failed a write must be remounted,
and then normally returns by itself. If fences keep writes below their quorum, the fence is lifted before the verification.`),
		newDriveCommand(e, admin.DriveFence, "stop writes to a drive and rebuild its data elsewhere", `
Stop writing shards to the drive, move its metadata replicas to other drives, and rebuild its shards there at once. Its shards can
still be read meanwhile. objstore admin info says so if the rebuild is held, as it is without a spare failure domain.

Fence the drives of a lost node to start their rebuild before OBJ_REBUILD_AFTER. To retire a drive that works, drain it instead.
To use the drive again, run admin drive lift or admin drive replace.`),
		newDriveCommand(e, admin.DriveReplace, "replace a drive with an empty folder on the same node", `
Format the empty folder --path, on the drive's own node, as the drive's replacement. The node must be running. It uses the new
drive at once and starts the rebuild.

Mount the new drive first, preferably at the old one's path. With another path, also update the node's command line before its
next start. To replace a drive that still works, fence it first.

The old drive's contents are abandoned and rebuilt from the other drives. The command is therefore refused if too few other
shards are available, or if a metadata group would lose its majority. If the drive cannot be read and will never return,
--abandon-shards accepts too few shards. The objects that need it are then lost permanently; admin lost lists them beforehand.`))
	c.AddCommand(driveSubject().commands(e)...)
	return c
}

func newDriveCommand(e env, op, short, text string) *cobra.Command {
	o := &driveOptions{}
	c := &cobra.Command{
		Use:   op + " DRIVE",
		Short: short,
		Long:  help(text, "0  success", "1  the task failed, or no node answered", "2  invalid flags or arguments, or missing credentials"),
		Args:  oneArgument("a drive number from objstore admin info"),
		RunE:  func(c *cobra.Command, args []string) error { return runDrive(c.Context(), e, o, op, args[0]) },
	}
	o.register(c)
	switch op {
	case admin.DriveReplace:
		parse.Var(c.Flags(), &o.path, "path", "", parse.RemotePath, "empty `folder` on the drive's node, as an absolute path")
		parse.BoolVar(c.Flags(), &o.abandon, "abandon-shards", false, "accept the loss of the objects that need the old drive")
	case admin.DriveCheck, admin.DriveLift:
		parse.BoolVar(c.Flags(), &o.wait, "wait", true, "wait for the task to finish")
	}
	return c
}

func runDrive(ctx context.Context, e env, o *driveOptions, op, name string) error {
	id, err := parse.Int[int64](name)
	if err != nil || id < 1 || id > math.MaxUint32 {
		return usage(fmt.Errorf("admin drive %s: invalid drive %q: use a drive number from objstore admin info", op, name))
	}
	if op == admin.DriveReplace && o.path == "" {
		return usage(fmt.Errorf("--path is required: give an empty folder on the drive's node"))
	}
	c, err := o.client(e)
	if err != nil {
		return err
	}
	req := admin.DriveRequest{Op: op, Drive: uint32(id), Path: o.path, AbandonShards: o.abandon}
	t, err := c.Drive(ctx, req)
	started := t
	for err == nil && t.Running && o.wait {
		retry.Pause(ctx, drivePoll)
		if err = ctx.Err(); err == nil {
			t, err = c.Drive(ctx, admin.DriveRequest{Op: admin.DriveStatus, Drive: req.Drive})
		}
	}
	if err != nil {
		plain := errors.New(oerr.StripOps(oerr.Message(err)))
		if oerr.Is(err, oerr.InvalidArgument) {
			return usage(plain)
		}
		return plain
	}
	t.Error = oerr.StripOps(t.Error)
	if err := show(e.out, o.json, table.DriveTask, &t); err != nil {
		return err
	}
	if op != admin.DriveStatus && t.Error != "" {
		return fmt.Errorf("drive %d: %s failed: %s", id, op, t.Error)
	}
	if o.wait && !completed(op, started, t) {
		return fmt.Errorf("drive %d: the %s was interrupted, as by a restart of its node; run the command again", id, op)
	}
	return nil
}

// completed reports whether the idle status last shows the end of the task that was started. A node
// forgets its tasks when it restarts, and an inventory may follow a lift.
func completed(op string, started, last admin.DriveTask) bool {
	same := last.Op == op && last.Began.Equal(started.Began)
	return same || (op == admin.DriveLift && last.State != cluster.DriveFenced.String())
}
