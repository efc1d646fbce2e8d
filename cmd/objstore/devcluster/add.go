package devcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"objstore/admin"
	"objstore/internal/oerr"
)

// AddNode adds a node to the dev cluster that runs in dir, and waits until it is ready.
func AddNode(ctx context.Context, dir string) (NodeState, error) {
	return askNode(ctx, dir, request{Op: "add"})
}

// AddDrive adds a drive to a running node. The new folder is the last of the result's Data.
func AddDrive(ctx context.Context, dir, node string) (NodeState, error) {
	return askNode(ctx, dir, request{"add-drive", node})
}

func askNode(ctx context.Context, dir string, q request) (NodeState, error) {
	a, err := exchange(ctx, dir, q)
	if err == nil && a.Node == nil {
		err = fmt.Errorf("the dev cluster in %s did not name the node: restart it", dir)
	}
	if err != nil {
		return NodeState{}, err
	}
	return *a.Node, nil
}

// addNode records the node before it joins, so that a restart of the dev cluster finishes an interrupted join.
func (c *Cluster) addNode(ctx context.Context) (*child, error) {
	c.adding.Lock()
	defer c.adding.Unlock()
	grown := c.cfg
	grown.Nodes = len(c.all()) + 1
	if err := grown.Validate(); err != nil {
		return nil, fmt.Errorf("cannot add a node: %w", err)
	}
	if !slices.ContainsFunc(c.members(), (*child).alive) {
		return nil, errors.New("cannot add a node: no node is running; start one with objstore dev start")
	}
	if c.needsFinalize.Load() && slices.ContainsFunc(c.members(), func(ch *child) bool { return errors.Is(c.ready(ctx, ch), errNeedsFinalize) }) {
		return nil, fmt.Errorf("cannot add a node yet: first run objstore admin upgrade finalize --dir %s", c.cfg.Dir)
	}
	ch := &child{spec: c.cfg.spec(grown.Nodes)}
	if err := ch.checkPorts(); err != nil {
		return nil, err
	}
	if err := c.edit(func() { c.mu.children, c.mu.layout.AddedNodes = append(c.mu.children, ch), c.mu.layout.AddedNodes+1 }); err != nil {
		return nil, err
	}
	_, err := c.restart(ctx, ch)
	if err != nil && ctx.Err() == nil && !ch.alive() && !ch.hasIdentity() { // refused, so it must not hold up later starts
		err = errors.Join(err, c.edit(func() {
			c.mu.children, c.mu.layout.AddedNodes = c.mu.children[:grown.Nodes-1], c.mu.layout.AddedNodes-1
		}), c.writeState())
	}
	return ch, err
}

// addDrive records the drive after the node has it. If that fails, the node still finds the folder by itself.
func (c *Cluster) addDrive(ctx context.Context, ch *child) error {
	c.adding.Lock()
	defer c.adding.Unlock()
	count := len(c.folders(ch))
	if count >= MaxDrives {
		return fmt.Errorf("%s has %d drives, which is the limit of a dev cluster: add a node instead", ch.name, count)
	}
	if !ch.alive() {
		return fmt.Errorf("%s is not running: start it with objstore dev start %[1]s", ch.name)
	}
	client, err := c.adminClient([]string{"http://" + ch.addr[portAdmin]})
	if err != nil {
		return err
	}
	if err := os.MkdirAll(ch.folder(count+1), 0o700); err != nil {
		return err
	}
	if _, err := client.AddDrive(ctx, admin.AddDriveRequest{Node: ch.name, Path: ch.folder(count + 1)}); err != nil {
		return errors.New(oerr.StripOps(oerr.Message(err)))
	}
	return errors.Join(c.edit(func() { c.mu.layout.AddedDrives[ch.name]++ }), c.writeState())
}

// edit changes the layout under its lock, and saves it.
func (c *Cluster) edit(change func()) error {
	c.saving.Lock()
	defer c.saving.Unlock()
	c.mu.Lock()
	change()
	l := c.mu.layout // only edit changes it
	c.mu.Unlock()
	return writeJSON(filepath.Join(c.cfg.Dir, layoutFile), l)
}

// all returns every node, including the removed ones.
func (c *Cluster) all() []*child {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.mu.children)
}

// members returns the nodes that are not known to be removed.
func (c *Cluster) members() []*child { return slices.DeleteFunc(c.all(), c.removed) }

// folders returns a node's data folders, including the added ones.
func (c *Cluster) folders(ch *child) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	dirs := slices.Clone(ch.dirs)
	for range c.mu.layout.AddedDrives[ch.name] {
		dirs = append(dirs, ch.folder(len(dirs)+1))
	}
	return dirs
}
