package main

import (
	"strings"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/internal/base/parse"
)

// subject is what the drain, activate and remove commands act on: nodes or drives.
type subject struct {
	noun     string
	argument string // how to name one
	example  string
	selects  selector
}

func nodeSubject() subject {
	return subject{"node", "a node's name or number from objstore admin info", "n5", selectNodes}
}

func driveSubject() subject {
	return subject{"drive", "a drive number from objstore admin info", "4", selectDrives}
}

func (s subject) commands(e env) []*cobra.Command {
	return []*cobra.Command{s.newDrain(e), s.newActivate(e), s.newRemove(e)}
}

// command completes c, which sends req for the nodes or drives in its arguments.
func (s subject) command(e env, o *layoutOptions, req *admin.LayoutRequest, c *cobra.Command) *cobra.Command {
	c.Use, c.Args = req.Op+" "+strings.ToUpper(s.noun)+"...", someArguments(s.argument)
	c.Example = "  objstore admin " + s.noun + " " + req.Op + " " + s.example
	c.RunE = func(c *cobra.Command, args []string) (err error) {
		if req.Selection, err = s.selects(args); err != nil {
			return err
		}
		return runLayout(c.Context(), e, o, *req)
	}
	o.register(c)
	return c
}

func (s subject) newDrain(e env) *cobra.Command {
	o, req := &layoutOptions{}, &admin.LayoutRequest{Op: admin.LayoutDrain}
	c := s.command(e, o, req, &cobra.Command{
		Short: "move all data off " + s.noun + "s",
		Long: help(`
Move the shards and metadata replicas of each `+s.noun+` to other drives. The cluster keeps serving. What is down is rebuilt
from the other shards. The drain is refused, and nothing changes, if too few failure domains or too little space would be
left, or if some of the data cannot be read. With --allow-unreadable, the rest of the data moves, but the drain does
not finish until the unreadable objects return or are deleted, or admin `+s.noun+` remove --abandon-shards gives them up.

The command shows progress until the drain has finished. Ctrl-C stops only the watching. To preview a drain, run admin
rebalance plan; to undo it, admin rebalance cancel. Afterwards, run admin `+s.noun+` remove.`,
			"0  the drain has finished, or with --wait=false has started", helpRefused, helpInvalid, helpUnfinished, helpInterrupted),
	})
	o.registerWait(c, true, "wait for the drain to finish")
	parse.BoolVar(c.Flags(), &req.AllowUnreadable, "allow-unreadable", false, "start although some of the data cannot be read")
	return c
}

func (s subject) newActivate(e env) *cobra.Command {
	o := &layoutOptions{}
	c := s.command(e, o, &admin.LayoutRequest{Op: admin.LayoutActivate}, &cobra.Command{
		Short: "give data to standby or drained " + s.noun + "s",
		Long: help(`
Give each `+s.noun+` its share of the data. This ends a drain. It also ends standby, the mode of drives that joined before
the upgrade to format level 2 was finalized. If admin rebalance cancel has turned balancing off, it is turned on again.`,
			"0  success", helpRefused, helpInvalid, helpUnfinished, helpInterrupted),
	})
	o.registerWait(c, false, "wait until all moves have finished")
	return c
}

func (s subject) newRemove(e env) *cobra.Command {
	req := &admin.LayoutRequest{Op: admin.LayoutRemove}
	c := s.command(e, &layoutOptions{}, req, &cobra.Command{
		Short: "permanently remove an empty " + s.noun,
		Long: help(`
Remove the `+s.noun+` from the cluster. This cannot be undone. It must hold no shards and no metadata replicas: drain it first,
or, if it is dead, wait for its data to be rebuilt.

A rebuild cannot finish while some objects have too few shards without a dead drive. If that drive will never return,
--abandon-shards gives up its shards. Those objects are then lost permanently.`,
			"0  the "+s.noun+" is removed", helpRefused, helpInvalid),
	})
	c.Use, c.Args = strings.TrimSuffix(c.Use, "..."), oneArgument(s.argument)
	parse.BoolVar(c.Flags(), &req.AbandonShards, "abandon-shards", false, "give up the shards of failed drives that unfinished moves still wait for")
	return c
}
