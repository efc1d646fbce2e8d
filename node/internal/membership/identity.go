package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"slices"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/dnscache"
	"objstore/internal/base/parse"
	"objstore/internal/config"
	"objstore/metadata/host"
	"objstore/node/internal/membership/firststart"
	"objstore/node/internal/storage/folder"
)

// Options say which folders a node has, and how it becomes a member if they are empty.
type Options struct {
	Node            cluster.Node // addresses and start ID; an empty Name means the saved name, or else the host name
	Folders         folder.Options
	Forsake         bool // the folders must not be empty
	BootstrapExpect int
	Join            string
	TokenFile       string
	Listener        netip.AddrPort // where the internode port is bound
	Settings        *config.Settings
	NodeKey         *pki.NodeKey    // may be nil
	Names           *dnscache.Cache // may be nil
	Log             *slog.Logger
}

// Identity says who a node is.
type Identity struct {
	Node        cluster.Node
	Credentials *pki.Credentials
	Seeds       folder.Seeds           // the members' addresses at the last run, or at the join
	Recovery    folder.Recovery        // the last disaster recovery that the folders took part in
	First       bool                   // this start formatted the folders
	Root        *folder.RootCredential // set only by the start that creates the cluster
	Member      string                 // the address in --join, if it is valid
	Names       *dnscache.Cache        // has looked up the host names in Seeds and Member

	founding    []*cluster.Command // the first commands of group 0, if they may not have been applied
	foundingDir string
	dirs        []string // the folders that belonged to the node at its start
	rack        string
}

// Founding reports whether this node still has to create the cluster.
func (id *Identity) Founding() bool { return id.founding != nil }

// InitialView returns the view of a node that has not read group 0 yet. It knows only which nodes a recovery has shut out.
func (id *Identity) InitialView() *cluster.View {
	v := cluster.NewState().View()
	if id.Recovery.LastNode != 0 {
		v.Recovery = &cluster.Recovery{Began: id.Recovery.Began, Exclusion: id.Recovery.Exclusion}
	}
	return v
}

// Establish locks the data folders and reads the node's identity. If they are empty, it first joins or creates a cluster.
// The caller closes the set.
func Establish(ctx context.Context, o Options) (*Identity, *folder.Set, error) {
	var first *firststart.Result
	o.Folders.SkipForeign, o.Folders.Name = true, o.Node.Name
	set, err := folder.Scan(o.Folders)
	switch {
	case errors.Is(err, folder.ErrInterrupted):
		first, err = firststart.Resume(firststart.Config{Dirs: o.Folders.Dirs, Settings: o.Settings, Member: o.Join, NodeKey: o.NodeKey, Log: o.Log})
	case errors.Is(err, folder.ErrAllEmpty):
		err = fmt.Errorf("--existing: %w, or omit the flag if this is the first start", err)
	case err == nil && set.Fresh:
		first, err = formatEmpty(ctx, &o)
		set.Close()
	case err == nil && (o.BootstrapExpect > 0 || o.TokenFile != ""):
		o.Log.Warn("--bootstrap-expect and --token-file are ignored because the data folders already belong to a cluster; they apply only to empty folders")
	}
	if first != nil {
		set, err = folder.Scan(o.Folders)
	}
	if err != nil {
		return nil, nil, err
	}
	id, err := load(&o, set)
	if err != nil {
		set.Close()
		return nil, nil, err
	}
	if first != nil {
		id.First, id.Root = true, first.Root
	}
	// Otherwise a slow name server would make the first probes and requests fail.
	o.Names.Prepare(ctx, append(slices.Collect(maps.Values(id.Seeds)), id.Member)...)
	return id, set, nil
}

// Inspect is Establish for folders that a running node may hold. It locks and changes nothing. Set o.Folders.Existing.
func Inspect(o Options) (*Identity, *folder.Set, error) {
	o.Folders.SkipForeign = true
	o.Folders.Name = o.Node.Name
	o.Folders.ReadOnly = true
	set, err := folder.Scan(o.Folders)
	if err != nil {
		return nil, nil, err
	}
	id, err := load(&o, set)
	if err != nil {
		return nil, nil, err
	}
	return id, set, nil
}

// formatEmpty joins or creates a cluster.
func formatEmpty(ctx context.Context, o *Options) (_ *firststart.Result, err error) {
	cfg := firststart.Config{Self: o.Node, Dirs: o.Folders.Dirs, Settings: o.Settings, Expect: o.BootstrapExpect, TokenFile: o.TokenFile,
		Listener: o.Listener, Names: o.Names, NodeKey: o.NodeKey, Log: o.Log}
	if cfg.Self.Name == "" {
		if cfg.Self.Name, err = os.Hostname(); err != nil {
			return nil, fmt.Errorf("--name is required because the host name cannot be read: %w", err)
		}
	}
	switch {
	case o.Forsake:
		return nil, fmt.Errorf("--forsake: data folder %s is empty, but must hold the surviving node's data: mount its drive", cfg.Dirs[0])
	case o.Join != "":
		if cfg.Member, err = memberAddress(o.Join); err != nil {
			return nil, fmt.Errorf("--join: %w", err)
		}
		return firststart.Join(ctx, cfg)
	case o.BootstrapExpect > host.MaxMembers: // every node is a member of group 0
		return nil, fmt.Errorf("--bootstrap-expect: a cluster of %d nodes cannot form; use a number of nodes from 1 to %d", o.BootstrapExpect, host.MaxMembers)
	}
	return firststart.Found(cfg)
}

// memberAddress turns the value of --join into HOST:PORT.
func memberAddress(join string) (string, error) {
	addr, err := parse.Peer(join)
	if err != nil {
		return "", err
	}
	return withPort(addr), nil
}

func load(o *Options, set *folder.Set) (*Identity, error) {
	creds, err := set.Credentials(o.NodeKey)
	if err != nil {
		return nil, err
	}
	if err := set.Recovery.Refusal(creds.Node); err != nil {
		return nil, withRootKey(err, o.Folders.Dirs)
	}
	if set.Recovery.Pending {
		return nil, errors.New("objstore recover was interrupted: stop all nodes and run it again with the same arguments (docs/operations/recovery.md)")
	}
	id := &Identity{Node: o.Node, Credentials: creds, Seeds: folder.Seeds{}, Recovery: set.Recovery, Names: o.Names, rack: o.Settings.Rack}
	id.Node.ID = creds.Node
	id.Member, _ = memberAddress(o.Join) // a member ignores a malformed address
	for _, f := range set.Members() {
		id.dirs = append(id.dirs, f.Dir)
		id.Node.Name = cmp.Or(id.Node.Name, f.NodeName)
		var seeds folder.Seeds
		if folder.ReadState(f.Dir, folder.SeedsFile, &seeds) == nil { // they are only hints, and every folder has them
			maps.Copy(seeds, id.Seeds)
			maps.Copy(id.Seeds, seeds)
		}
		if f.Drive != 1 || f.Incarnation != 1 {
			continue
		}
		var pending firststart.Founding
		if _, err := folder.ReadSecret(f.Dir, folder.FoundingFile, &pending, o.NodeKey); err == nil {
			id.founding, id.foundingDir = pending.Commands, f.Dir
		} else if !errors.Is(err, fs.ErrNotExist) {
			o.Log.Warn("cannot tell whether the cluster's creation is complete", "error", err)
		}
	}
	return id, id.checkNotRemoved()
}
