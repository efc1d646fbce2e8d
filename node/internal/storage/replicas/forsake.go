package replicas

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"

	"objstore/cluster"
	"objstore/internal/base/dnscache"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata/host"
	"objstore/node/internal/storage/folder"
)

// ForceRemove implements --forsake. It lets the groups that have one of their two voters in these folders continue without the
// lost drives. Call it before OpenDrive. It may be repeated, and a refusal is oerr.InvalidArgument.
func (h *Hosts) ForceRemove(ctx context.Context, folders []folder.Folder, lost []ident.Drive) error {
	var stores []host.Config
	for _, f := range folders {
		stores = append(stores, host.Config{Dir: filepath.Join(f.Dir, folder.MetaDir), Node: h.cfg.Self, Sender: sender{h},
			StateMachines: func(ident.Group) host.StateMachine { return nil }, Fatal: func(error) {}}) // the calls below return the error
	}
	v, err := readView(stores)
	if err != nil {
		return err
	}
	if err := h.checkLost(ctx, v, folders, lost); err != nil {
		return oerr.E("replicas.forsake", oerr.InvalidArgument, err)
	}
	groups, err := host.Forsake(stores, lost)
	if err != nil {
		return err
	}
	h.cfg.Log.Warn("--forsake: the lost drives are fenced and the metadata groups continue without them; replace them soon",
		"drives", lost, "groups", len(groups))
	return nil
}

// readView reads the newest view of group 0 from closed stores.
func readView(stores []host.Config) (*cluster.View, error) {
	newest := cluster.NewState().View()
	for _, s := range stores {
		err := host.ReadApplied(s, 0, func(r host.Reader) error {
			v, err := cluster.LoadView(r)
			if err == nil && v.Index > newest.Index {
				newest = v
			}
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s.Dir, err)
		}
	}
	return newest, nil
}

// checkLost refuses drives that this node can tell are not lost.
func (h *Hosts) checkLost(ctx context.Context, v *cluster.View, folders []folder.Folder, lost []ident.Drive) error {
	names := dnscache.New(0)
	for _, id := range lost {
		d := v.Drives[id]
		if d == nil || d.State == cluster.DriveRemoved {
			return fmt.Errorf("this node does not know drive %d", id)
		}
		if i := slices.IndexFunc(folders, func(f folder.Folder) bool { return f.Drive == id }); i >= 0 {
			return fmt.Errorf("drive %d is present at %s: omit that folder if the drive is lost, or omit --forsake if it was replaced", id, folders[i].Dir)
		}
		owner := v.Nodes[d.Node]
		if d.Node == h.cfg.Self || owner == nil || owner.Removed {
			continue
		}
		for _, o := range v.Drives {
			if o.Node == d.Node && o.State != cluster.DriveRemoved && !slices.Contains(lost, o.ID) {
				return fmt.Errorf("drive %d belongs to node %s, which also has drive %d: list all drives of a lost node", id, owner.Name, o.ID)
			}
		}
		names.Prepare(ctx, owner.Internode)
		c, err := names.Dial(ctx, &net.Dialer{Timeout: h.cfg.Settings.DialTimeout}, owner.Internode)
		if dnscache.Inconclusive(err) {
			return fmt.Errorf("cannot check that node %s has stopped: %w; repair DNS, or add the name to /etc/hosts", owner.Name, err)
		}
		if err == nil {
			_ = c.Close() // nothing was sent
			return fmt.Errorf("drive %d belongs to node %s, which still answers at %s: stop that node first", id, owner.Name, owner.Internode)
		}
	}
	return nil
}
