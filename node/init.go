package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"objstore/cluster"
	"objstore/internal/base/dnscache"
	"objstore/internal/ident"
	"objstore/keys/secretfile"
	"objstore/node/internal/keys/sealing"
	"objstore/node/internal/membership"
	"objstore/node/internal/membership/firststart"
	"objstore/node/internal/membership/startguard"
	"objstore/node/internal/storage/folder"
)

// Init is the part of a first start that formats the folders: it creates or joins a cluster, and returns. The node's next
// start does the rest. Init can be killed at any point, and repeated.
//
// It opens neither the client ports nor RDMA, because its process may lack the service's privileges and limits. Unlike Run,
// it creates a cluster only if BootstrapExpect is set. If the folders belong to a node, which may be running, it only checks
// that they are all of one node, and of the token's cluster.
func Init(ctx context.Context, cfg Config) error {
	id, set, err := inspect(cfg, false)
	if err == nil && id == nil {
		if err := formatFolders(ctx, cfg); err != nil {
			return err
		}
		id, set, err = inspect(cfg, true) // an interrupted join is finished without a look at the token
	}
	if err == nil {
		err = set.Foreign()
	}
	if err == nil && cfg.TokenFile != "" {
		err = checkSameCluster(cfg, id)
	}
	if err != nil {
		return Refused{folder.AdviseNodeKey(err)}
	}
	return nil
}

func formatFolders(ctx context.Context, cfg Config) error {
	nodeKey, err := secretfile.ReadNodeKey(cfg.Settings.NodeKeyFile, cfg.Dirs)
	if err != nil {
		return Refused{err}
	}
	if err := sealing.SyncKeyFile(nodeKey); err != nil {
		return Refused{err}
	}
	names, bind := dnscache.New(lookupPatience), cfg
	if err := resolveOwn(ctx, names, listenAddress{"--internode", &bind.Internode}, listenAddress{"--gossip", &bind.Gossip}); err != nil {
		return err
	}
	if cfg.BootstrapExpect > 1 {
		if err := firststart.CheckOwnName(ctx, names, cfg.Internode, cfg.Gossip); err != nil {
			return Refused{err}
		}
	}
	internode, err := net.Listen("tcp", bind.Internode) // the cluster takes a node whose port is closed for one that gave up
	if err != nil {
		return Refused{fmt.Errorf("--internode: %w", err)}
	}
	defer func() { _ = internode.Close() }() // nothing was accepted
	if err := checkGossipAddress(bind.Gossip); err != nil {
		return Refused{fmt.Errorf("--gossip: %w", err)}
	}
	resumeOnly := cfg.BootstrapExpect == 0 && cfg.TokenFile == ""
	id, set, err := membership.Establish(ctx, membership.Options{Node: advertised(ctx, cfg, names, bind.Gossip),
		Folders:         folder.Options{Dirs: cfg.Dirs, Existing: resumeOnly, AllowSharedDevice: cfg.AllowSharedDevice},
		BootstrapExpect: cfg.BootstrapExpect, Join: cfg.Join, TokenFile: cfg.TokenFile, Listener: internode.Addr().(*net.TCPAddr).AddrPort(),
		Names: names, Settings: cfg.Settings, NodeKey: nodeKey, Log: cfg.Log})
	if errors.Is(err, folder.ErrAllEmpty) {
		err = errors.New("the data folders are empty: mount their drives, or pass --bootstrap-expect N to create a cluster, " +
			"or --join HOST --token-file FILE to join one")
	}
	if err != nil {
		return Refused{folder.AdviseNodeKey(err)}
	}
	defer set.Close()
	if !id.First {
		return nil
	}
	showRoot(cfg, id, set)
	return startguard.RecordFirst(startguard.Config{Self: id.Node, Credentials: id.Credentials, Dirs: usableDirs(set), Now: time.Now, Log: cfg.Log})
}

// advertised returns the node with a new start ID, and with its addresses as other nodes reach them.
func advertised(ctx context.Context, cfg Config, names *dnscache.Cache, gossip string) cluster.Node {
	towards := membership.Towards(ctx, names, cfg.Join)
	advertise := func(addr string) string { return membership.Advertise(addr, towards, cfg.Existing) }
	return cluster.Node{Name: cfg.Name, StartID: ident.New(), S3: advertise(cfg.S3), Admin: advertise(cfg.Admin),
		Internode: advertise(cfg.Internode), Gossip: advertise(gossip)}
}

func usableDirs(set *folder.Set) (dirs []string) {
	for _, f := range set.Usable() {
		dirs = append(dirs, f.Dir)
	}
	return dirs
}

// Folders is what a node's data folders say about its first start.
type Folders struct {
	Name, Cluster string   // both are empty unless the first start is complete
	Interrupted   bool     // a first start has saved its plan, and can be finished without asking anyone
	Empty         []string // the folders that hold no drive
}

// ReadFolders looks at the data folders without locking them, so the node may be running. A folder that cannot be read is
// an error unless another one names the node.
func ReadFolders(dirs []string) (Folders, error) {
	var found Folders
	var errs []error
	has := func(name string) bool {
		return slices.ContainsFunc(dirs, func(dir string) bool { return folder.Has(dir, name) })
	}
	if has(folder.PlanFile) && !has(folder.MetaDir) {
		return Folders{Interrupted: true}, nil
	}
	for _, dir := range dirs {
		switch state, id, err := folder.Check(dir); {
		case err != nil:
			errs = append(errs, err)
		case state == cluster.FolderEmpty:
			found.Empty = append(found.Empty, dir)
		case found.Name == "":
			found.Name, found.Cluster = id.NodeName, id.ClusterID.String()
		}
	}
	if found.Name != "" {
		return found, nil
	}
	return found, errors.Join(errs...)
}
