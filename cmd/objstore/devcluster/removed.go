package devcluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"objstore/admin"
	"objstore/internal/base/parse"
	"objstore/internal/base/retry"
)

const (
	removalInterval = 500 * time.Millisecond
	removalWait     = 30 * time.Second // for the other nodes to confirm why a node has exited
	seedsFile       = "seeds.json"     // on each drive: the other members by number, as the server last knew them
	removedFile     = "removed.json"   // on each drive of a server that has learned of its removal
)

func (c *Cluster) removed(ch *child) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Contains(c.mu.layout.Removed, ch.name)
}

func (s *spec) errRemoved() error {
	return fmt.Errorf("%s was removed from the cluster; to add a new node, run objstore dev add", s.name)
}

// dropRemoved stops the nodes that the operator removes from the cluster, and leaves them out from then on.
func (c *Cluster) dropRemoved(ctx context.Context) {
	for retry.Pause(ctx, removalInterval) {
		for _, ch := range c.members() {
			if id, witnesses := c.missedBy(ch); ch.knowsRemoval() || (len(witnesses) > 0 && c.confirmRemoval(ctx, id, witnesses)) {
				if err := c.drop(ch); err != nil {
					fmt.Fprintf(c.cfg.Out, "warning: %v\n", err)
				}
			}
		}
	}
}

func (c *Cluster) drop(ch *child) error {
	err := c.edit(func() { c.mu.layout.Removed = append(c.mu.layout.Removed, ch.name) })
	ch.signal(syscall.SIGKILL) // the cluster has given up its data
	fmt.Fprintf(c.cfg.Out, "%s was removed from the cluster and is not started again; you may delete %s\n", ch.name, ch.home)
	if err != nil || !c.published.Load() {
		return err
	}
	return c.writeState()
}

func (s *spec) knowsRemoval() bool {
	return slices.ContainsFunc(s.formatted(), func(dir string) bool {
		_, err := os.Stat(filepath.Join(dir, removedFile))
		return err == nil
	})
}

// missedBy returns a node's number, and the admin endpoints of the running nodes whose seeds lack it. That is a hint of a
// removal which costs no request.
func (c *Cluster) missedBy(ch *child) (id uint32, endpoints []string) {
	var identity struct{ Node uint32 }
	for _, dir := range ch.formatted() {
		_ = parse.JSONFile(filepath.Join(dir, identityFile), &identity) // any readable copy will do
	}
	for _, other := range c.members() {
		if identity.Node == 0 || other == ch || !other.alive() {
			continue
		}
		if slices.ContainsFunc(other.formatted(), func(dir string) bool {
			var seeds map[uint32]string
			return parse.JSONFile(filepath.Join(dir, seedsFile), &seeds) == nil && seeds[identity.Node] == ""
		}) {
			endpoints = append(endpoints, "http://"+other.addr[portAdmin])
		}
	}
	return identity.Node, endpoints
}

// confirmRemoval looks for a drive of the node in a cluster that does not list the node. A map that predates the join has neither.
func (c *Cluster) confirmRemoval(ctx context.Context, id uint32, endpoints []string) bool {
	client, err := c.adminClient(endpoints)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, removalWait/3)
	defer cancel()
	info, err := client.Info(ctx)
	return err == nil && slices.ContainsFunc(info.Drives, func(d admin.DriveInfo) bool { return d.Node == id }) &&
		!slices.ContainsFunc(info.Nodes, func(n admin.NodeInfo) bool { return n.ID == id })
}

// awaitRemoval reports whether a node that has exited was removed. It waits only if there is a hint of that.
func (c *Cluster) awaitRemoval(ctx context.Context, ch *child) bool {
	ctx, cancel := context.WithTimeout(ctx, removalWait)
	defer cancel()
	for !c.removed(ch) {
		if _, witnesses := c.missedBy(ch); (len(witnesses) == 0 && !ch.knowsRemoval()) || !retry.Pause(ctx, pollInterval) {
			return false
		}
	}
	return true
}
