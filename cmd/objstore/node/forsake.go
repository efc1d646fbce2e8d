package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata/host"
)

// forsake lets the metadata groups that have one of two voters here go on without the drives that the operator gives up, before
// anything runs. The flag may be given again, and stay until the drives are replaced.
func (n *node) forsake(ctx context.Context) error {
	if len(n.cfg.Forsake) == 0 {
		return nil
	}
	if n.folders.fresh {
		return Refused{errors.New("--forsake: these folders are new and contain no data to recover")}
	}
	var hosts []host.Config
	for _, d := range n.folders.drives {
		hosts = append(hosts, host.Config{Dir: filepath.Join(d.dir, metaDir), Node: n.self, Sender: n,
			StateMachines: func(ident.Group) host.StateMachine { return nil }, Fatal: func(err error) { n.metadataFailed(d, err) }})
	}
	v, err := readView(hosts)
	if err != nil {
		return err
	}
	if err := n.mayForsake(ctx, v); err != nil {
		return Refused{fmt.Errorf("--forsake: %w", err)}
	}
	groups, err := host.Forsake(hosts, n.cfg.Forsake)
	if oerr.Is(err, oerr.InvalidArgument) {
		return Refused{fmt.Errorf("--forsake: %w", err)}
	}
	if err != nil {
		return err
	}
	n.cfg.Log.Warn("--forsake: the lost drives are fenced and the metadata groups continue without them; replace them soon",
		"drives", n.cfg.Forsake, "groups", len(groups))
	return nil
}

// readView reads the newest view of group 0 that the drives here have.
func readView(hosts []host.Config) (*cluster.View, error) {
	newest := cluster.NewState().View()
	for _, h := range hosts {
		err := host.ReadApplied(h, 0, func(r host.Reader) error {
			v, err := cluster.LoadView(r)
			if err == nil && v.Index > newest.Index {
				newest = v
			}
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("%s: %w", h.Dir, err)
		}
	}
	return newest, nil
}

// mayForsake refuses drives that are not lost, as far as this node can tell.
func (n *node) mayForsake(ctx context.Context, v *cluster.View) error {
	for _, id := range n.cfg.Forsake {
		d := v.Drives[id]
		if d == nil || d.State == cluster.DriveRemoved {
			return fmt.Errorf("this node does not know drive %d", id)
		}
		if own := n.folders.drive(id); own != nil {
			return fmt.Errorf("drive %d is present at %s: omit that folder if the drive is lost, or omit --forsake if it was replaced", id, own.dir)
		}
		nd := v.Nodes[d.Node]
		if d.Node == n.self || nd == nil || nd.Removed {
			continue
		}
		for _, o := range v.Drives {
			if o.Node == d.Node && o.State != cluster.DriveRemoved && !slices.Contains(n.cfg.Forsake, o.ID) {
				return fmt.Errorf("drive %d belongs to node %s, which also has drive %d: list all drives of a lost node", id, nd.Name, o.ID)
			}
		}
		dialer := net.Dialer{Timeout: n.cfg.Settings.DialTimeout}
		if c, err := dialer.DialContext(ctx, "tcp", nd.Internode); err == nil {
			_ = c.Close() // nothing was said
			return fmt.Errorf("drive %d belongs to node %s, which still answers at %s: stop that node first", id, nd.Name, nd.Internode)
		}
	}
	return nil
}

// fenceForsaken has group 0 fence the drives before anything is placed by it: their replicas never come back under the ids that
// they have voted with, and what is placed from now on avoids them.
func (n *node) fenceForsaken(ctx context.Context) error {
	if len(n.cfg.Forsake) == 0 {
		return nil
	}
	me := n.me // registers this process, too; when group 0 has taken it, its view here is the newest
	if err := n.tell(ctx, &cluster.Command{Op: cluster.OpUpdateNode, RequestID: ident.New(), Node: &me}); err != nil {
		return err
	}
	for _, id := range n.cfg.Forsake {
		d := n.group0.View().Drives[id]
		if d == nil {
			continue
		}
		if err := n.tellFenced(ctx, id, d.Incarnation); err != nil {
			return err
		}
	}
	return nil
}
