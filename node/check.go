package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"objstore/cluster/pki"
	"objstore/internal/base/dnscache"
	"objstore/internal/oerr"
	"objstore/keys/secretfile"
	"objstore/node/internal/health/preflight"
	"objstore/node/internal/membership"
	"objstore/node/internal/membership/firststart"
	"objstore/node/internal/network/httpserver"
	"objstore/node/internal/network/rdmasetup"
	"objstore/node/internal/network/s3rdma"
	"objstore/node/internal/storage/folder"
)

// Check returns, as Refused, the mistakes for which Run would refuse to start.
//
// An operator who edits a node's flags must learn of a mistake before the node is stopped. So Check
// calls the functions of the start, as far as they change nothing, and may run beside the node.
// It accepts empty folders, unless Existing is set.
func Check(ctx context.Context, cfg Config) error {
	names := dnscache.New(lookupPatience)
	_, files := preflight.ReadFiles(cfg.Settings, cfg.Dirs)
	err := errors.Join(files, httpserver.CheckCertificate(cfg.TLSCert, cfg.TLSKey), checkListeners(ctx, cfg, names),
		s3rdma.CheckPorts(cfg.Settings),
		rdmasetup.Check(ctx, rdmasetup.Config{Settings: cfg.Settings, Host: membership.HostOf(advertised(ctx, cfg, names, cfg.Gossip).Internode)}))
	if err == nil {
		err = checkMember(ctx, cfg, names)
	}
	if err != nil {
		return Refused{folder.AdviseNodeKey(err)}
	}
	return nil
}

// checkMember checks the folders, and that the members which they name could reach the node.
func checkMember(ctx context.Context, cfg Config, names *dnscache.Cache) error {
	id, set, err := inspect(cfg, cfg.Existing)
	if err != nil {
		return err
	}
	if id == nil {
		fmt.Fprintln(cfg.Out, "note: the data folders do not belong to a cluster yet, so the service starts only after objstore init")
		return nil
	}
	if saved := set.Members()[0].NodeName; id.Node.Name != saved {
		return fmt.Errorf("--name: the data folders belong to node %s, which cannot be renamed; use that name, or remove the flag", saved)
	}
	for _, e := range set.Entries {
		switch {
		case errors.Is(e.Err, folder.ErrUnformatted):
			fmt.Fprintf(cfg.Out, "warning: data folder %s is empty or missing: mount its drive, or add it with objstore admin drive add\n", e.Dir)
		case e.Err != nil:
			fmt.Fprintf(cfg.Out, "warning: the node would start without a drive: %s\n", oerr.Message(e.Err))
		case slices.Contains(cfg.Forsake, e.Drive):
			return fmt.Errorf("--forsake: drive %d is present at %s: omit that folder if the drive is lost, or omit --forsake if it was replaced", e.Drive, e.Dir)
		}
	}
	return firststart.CheckLoopback(ctx, names, cfg.Internode, cfg.Gossip, slices.Sorted(maps.Values(id.Seeds))...)
}

// inspect reads the folders as a start does. The identity is nil if they do not belong to a node yet.
func inspect(cfg Config, existing bool) (*membership.Identity, *folder.Set, error) {
	nodeKey, err := secretfile.ReadNodeKey(cfg.Settings.NodeKeyFile, cfg.Dirs)
	if err != nil {
		return nil, nil, err
	}
	o := membership.Options{Folders: folder.Options{Dirs: cfg.Dirs, Existing: true, AllowSharedDevice: cfg.AllowSharedDevice},
		Settings: cfg.Settings, NodeKey: nodeKey, Log: cfg.Log}
	o.Node.Name = cfg.Name
	id, set, err := membership.Inspect(o)
	if !existing && (errors.Is(err, folder.ErrAllEmpty) || errors.Is(err, folder.ErrInterrupted)) {
		err = nil
	}
	return id, set, err
}

// checkSameCluster refuses a token that another cluster than the node's has issued.
func checkSameCluster(cfg Config, id *membership.Identity) error {
	token, err := secretfile.ReadToken(cfg.TokenFile)
	if err != nil {
		return fmt.Errorf("--token-file: %w", err)
	}
	keys := id.Credentials.Keyring()
	known := slices.Clone(keys.FormerCAs)
	for _, g := range keys.Accepted() {
		known = append(known, g.CACert)
	}
	if slices.ContainsFunc(known, func(ca []byte) bool { return pki.Fingerprint(ca) == token.CA }) {
		return nil
	}
	return fmt.Errorf("the data folders are node %s of cluster %s, but the token is from another cluster. "+
		"If that cluster's data is not needed, stop this node, empty its data folders, and repeat the command", id.Node.Name, id.Credentials.Cluster)
}
