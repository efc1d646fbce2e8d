package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/internal/base/parse"
	"objstore/internal/base/retry"
)

// rotationPause is the time between two calls while a key rotation stays at one step.
const rotationPause = 500 * time.Millisecond

// rotateKeysOptions are the flags of objstore admin cluster rotate-keys.
type rotateKeysOptions struct {
	adminOptions
	admin.RotateRequest
}

func newRotateKeys(e env) *cobra.Command {
	o := &rotateKeysOptions{}
	c := &cobra.Command{
		Use:   "rotate-keys",
		Short: "replace the cluster's CA, seal key, gossip key and node keys",
		Long: help(`
Replace the keys that every data drive holds, so that a drive or a copy from before cannot act as a node or open newer
secrets. The cluster keeps serving. Every node must be running, and should have OBJ_NODE_KEY_FILE set.

The nodes first learn the new keys, then use them, and at last forget the old ones. Temporary credentials depend on the
old keys, so the last step comes 12 hours later: run the command again then, or add --now. If it is interrupted, run it
again. Once a rotation has finished, the command begins a new one.

Access keys do not change, and an older drive still reveals them. The command lists those to replace. For the master
keys of encrypted objects, see objstore admin kms rotate.`,
			"0  the old keys are refused", "1  a node is down or not sealed, or the request was refused", helpBadFlags,
			"3  the rotation waits for sessions to expire, and the old keys still work"),
		Example: `  objstore admin cluster rotate-keys
  objstore admin cluster rotate-keys --now --endpoint http://10.0.0.1:9001`,
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error { return runRotateKeys(c.Context(), e, o) },
	}
	o.register(c)
	parse.BoolVar(c.Flags(), &o.Now, "now", false, "end the older sessions, and wait at most 30 s for running transfers")
	parse.BoolVar(c.Flags(), &o.AllowUnsealed, "allow-unsealed", false, "rotate although nodes without OBJ_NODE_KEY_FILE store the new keys in plaintext")
	return c
}

func runRotateKeys(ctx context.Context, e env, o *rotateKeysOptions) error {
	c, err := o.client(e)
	if err != nil {
		return err
	}
	keys, err := c.ClusterKeys(ctx)
	if err != nil {
		return layoutError(err)
	}
	req := o.RotateRequest
	req.Start, req.From = keys.Phase == "", keys.Generation
	for shown := ""; ; {
		if keys, err = c.RotateClusterKeys(ctx, req); err != nil {
			return err
		}
		if keys.Waiting == admin.WaitSessions || (keys.Phase == "" && (!req.Start || keys.Generation != req.From)) {
			break
		}
		if progress := rotationProgress(keys); progress != shown {
			shown = progress
			fmt.Fprintln(e.err, progress)
		} else if !retry.Pause(ctx, rotationPause) {
			return fmt.Errorf("%w; run the command again to finish the rotation", ctx.Err())
		}
	}
	if err := show(e.out, o.json, table.ClusterKeys, &keys); err != nil || keys.Phase == "" {
		return err
	}
	return &exitError{exitUnfinished, errors.New("the rotation is not finished: the old keys still work")}
}

func rotationProgress(k admin.ClusterKeys) string {
	switch {
	case k.Phase == "":
		return "Checking the nodes."
	case k.Phase == "trust":
		return "Trust: handing out the new keys."
	case k.Phase == "drop":
		return "Drop: forgetting the old keys."
	case k.SessionsEnd.IsZero():
		return "Use: switching to the new keys, and resealing the access keys."
	}
	return "Use: the access keys are resealed. Transfers on old connections may finish first."
}
