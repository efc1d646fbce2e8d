package testcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"syscall"

	"objstore/admin"
	"objstore/internal/test/patience"
)

// Cluster is a set of nodes that the caller starts and stops one by one.
type Cluster struct {
	Nodes []*Node
}

// Form starts all nodes on empty folders as a new cluster, and waits until they are ready. Each
// node gets the flags.
func (c *Cluster) Form(ctx context.Context, flags ...string) error {
	first := slices.Clone(flags)
	if len(c.Nodes) > 1 {
		first = append(first, "--bootstrap-expect", strconv.Itoa(len(c.Nodes)))
	}
	if err := c.Nodes[0].Start(first...); err != nil {
		return err
	}
	for _, n := range c.Nodes[1:] {
		if err := c.Join(ctx, n, "", flags...); err != nil {
			return err
		}
	}
	return c.AwaitReady(ctx)
}

// Join starts n with a token from the first node, and does not wait for it. If replaces is the name
// of a node, n takes its place.
func (c *Cluster) Join(ctx context.Context, n *Node, replaces string, flags ...string) error {
	via, file := c.Nodes[0], n.log()+".token"
	args := []string{"cluster", "token", "--dir", via.Dirs[0]}
	if replaces != "" {
		args = append(args, "--replace", replaces)
	}
	if err := c.Await(ctx, "a join token", func() error {
		token, err := via.Run(ctx, args...)
		if err != nil {
			return err
		}
		return os.WriteFile(file, token, 0o600)
	}); err != nil {
		return err
	}
	return n.Start(append([]string{"--join", via.Internode(), "--token-file", file}, flags...)...)
}

// Running returns the nodes that should be running.
func (c *Cluster) Running() []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return !n.Running() })
}

// Await calls try until it succeeds. It fails at once if a node ends that should be running.
func (c *Cluster) Await(ctx context.Context, what string, try func() error) error {
	return poll(ctx, patience.Limit, what, func() error {
		for _, n := range c.Running() {
			if err := n.Process.Err(); err != nil {
				return fmt.Errorf("%s: %w", n.Name, err)
			}
		}
		return nil
	}, try)
}

// AwaitReady waits until every running node is ready.
func (c *Cluster) AwaitReady(ctx context.Context) error {
	for _, n := range c.Running() {
		if err := c.Await(ctx, n.Name+" to be ready", func() error { return n.Ready(ctx) }); err != nil {
			return err
		}
	}
	return nil
}

// Stop stops the running nodes with SIGTERM, and reports a data race in any node.
func (c *Cluster) Stop() error {
	problems := []error{StopNodes(syscall.SIGTERM, c.Running()...)}
	for _, log := range c.Logs() {
		problems = append(problems, dataRace(log))
	}
	return errors.Join(problems...)
}

// Logs returns the log files of the nodes that were ever started.
func (c *Cluster) Logs() (logs []string) {
	for _, n := range c.Nodes {
		if n.Process != nil {
			logs = append(logs, n.log())
		}
	}
	return logs
}

// StopNodes signals all the nodes and then waits for them. After SIGTERM, each must exit with
// status 0.
func StopNodes(sig syscall.Signal, nodes ...*Node) error {
	for _, n := range nodes {
		n.Process.Signal(sig)
		n.stopped = true
	}
	var problems []error
	for _, n := range nodes {
		err := n.Process.Wait()
		if err == nil && sig == syscall.SIGTERM && !n.Process.Cmd.ProcessState.Success() {
			err = n.Process.Err()
		}
		if err != nil {
			problems = append(problems, fmt.Errorf("stop %s: %w", n.Name, err))
		}
	}
	return errors.Join(problems...)
}

// Leader returns the name of the node that leads a Raft group, or "" if info shows none.
func Leader(info *admin.Info, group uint32) string {
	for _, g := range info.Groups {
		for _, n := range info.Nodes {
			if g.ID == group && g.Leader == n.ID {
				return n.Name
			}
		}
	}
	return ""
}
