package membership

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/cmd/objstore/internal/folder"
	"objstore/internal/config"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/metadata/host"
)

// Options say how a node with empty folders becomes a member.
type Options struct {
	Node            cluster.Node // addresses and start ID; an empty Name means the saved name, or else the host name
	BootstrapExpect int
	Join            string
	TokenFile       string
	Settings        *config.Settings
	Log             *slog.Logger
}

// Identity says who a node is.
type Identity struct {
	Node        cluster.Node
	Credentials *pki.Credentials
	Seeds       folder.Seeds           // the members' addresses at the last run, or at the join
	Root        *folder.RootCredential // set only by the start that creates the cluster

	founding    []*cluster.Command // the first commands of group 0, if they may not have been applied
	foundingDir string
}

// founding is the content of folder.FoundingFile.
type founding struct {
	Commands []*cluster.Command `json:"commands"`
}

// Founding reports whether this node still has to create the cluster.
func (id *Identity) Founding() bool { return id.founding != nil }

// Establish reads the node's identity from its folders. If they are empty, it joins or creates a cluster and formats them.
func Establish(ctx context.Context, o Options, set *folder.Set) (*Identity, error) {
	if !set.Fresh {
		return load(&o, set)
	}
	if o.Node.Name == "" {
		var err error
		if o.Node.Name, err = os.Hostname(); err != nil {
			return nil, fmt.Errorf("--name is required because the host name cannot be read: %w", err)
		}
	}
	switch {
	case o.Join != "":
		return join(ctx, &o, set)
	case o.BootstrapExpect > host.MaxMembers: // every node is a member of group 0
		return nil, fmt.Errorf("--bootstrap-expect: a cluster of %d nodes cannot form; use a number of nodes from 1 to %d", o.BootstrapExpect, host.MaxMembers)
	}
	return create(&o, set)
}

func load(o *Options, set *folder.Set) (*Identity, error) {
	if o.BootstrapExpect > 0 || o.Join != "" {
		o.Log.Warn("--bootstrap-expect and --join are ignored because the data folders already belong to a cluster; they apply only to empty folders")
	}
	creds, err := set.Credentials()
	if err != nil {
		return nil, err
	}
	id := &Identity{Node: o.Node, Credentials: creds, Seeds: folder.Seeds{}}
	id.Node.ID = creds.Node
	for _, f := range set.Members() {
		if id.Node.Name == "" {
			id.Node.Name = f.NodeName
		}
		var seeds folder.Seeds
		if folder.ReadState(f.Dir, folder.SeedsFile, &seeds) == nil { // they are only hints, and every folder has them
			maps.Copy(seeds, id.Seeds)
			maps.Copy(id.Seeds, seeds)
		}
		if f.Drive != 1 || f.Incarnation != 1 {
			continue
		}
		var pending founding
		if err := folder.ReadState(f.Dir, folder.FoundingFile, &pending); err == nil {
			id.founding, id.foundingDir = pending.Commands, f.Dir
		} else if !errors.Is(err, fs.ErrNotExist) {
			o.Log.Warn("cannot tell whether the cluster's creation is complete", "error", err)
		}
	}
	return id, nil
}

// create makes this node the first of a new cluster.
func create(o *Options, set *folder.Set) (*Identity, error) {
	clusterID := ident.New()
	ca, err := pki.NewCA(clusterID, time.Now())
	if err != nil {
		return nil, err
	}
	key, csr, err := pki.NewKey()
	if err != nil {
		return nil, err
	}
	cert, err := pki.IssueNode(ca, 1, csr, time.Now())
	if err != nil {
		return nil, err
	}
	sealKey, gossipKey := pki.NewSealKey(), make([]byte, 32)
	_, _ = rand.Read(gossipKey) // it never fails
	s := o.Settings
	id := &Identity{Node: o.Node, Seeds: folder.Seeds{}, foundingDir: set.Entries[0].Dir,
		Root: &folder.RootCredential{AccessKey: s.RootAccessKey, SecretKey: s.RootSecretKey, Region: s.Region()}}
	id.Node.ID = 1
	if id.Root.AccessKey == "" {
		id.Root.AccessKey, id.Root.SecretKey = "OBJ"+rand.Text()[:17], rand.Text()+rand.Text()[:14]
	}
	if id.Credentials, err = pki.NewCredentials(clusterID, 1, ca.Cert.Raw, cert, key, sealKey, gossipKey); err != nil {
		return nil, err
	}
	first, err := cluster.Init(ca, sealKey, gossipKey, max(o.BootstrapExpect, 1), id.Root.AccessKey, id.Root.SecretKey)
	if err != nil {
		return nil, err
	}
	id.founding = []*cluster.Command{first, {Op: cluster.OpRaiseFormat, RequestID: ident.New(), Format: format.Newest},
		{Op: cluster.OpAddNode, RequestID: ident.New(), Node: &o.Node}}
	for i := range set.Entries {
		e := &set.Entries[i]
		e.Identity = cluster.Identity{Format: format.Newest, ClusterID: clusterID, Node: 1, NodeName: o.Node.Name, Drive: ident.Drive(i + 1),
			DriveUUID: ident.New(), Incarnation: 1}
		id.founding = append(id.founding, &cluster.Command{Op: cluster.OpAddDrive, RequestID: ident.New(),
			Drive: &cluster.Drive{Node: 1, UUID: e.DriveUUID, Path: e.Dir, Capacity: folder.Capacity(e.Dir)}})
	}
	if err := folder.WriteState(id.foundingDir, folder.RootCredentialFile, id.Root); err != nil {
		return nil, err
	}
	if err := folder.WriteState(id.foundingDir, folder.FoundingFile, founding{id.founding}); err != nil {
		return nil, err
	}
	return id, formatFolders(o, set, id)
}

// formatFolders writes the identities last, because they mark the folders as complete.
func formatFolders(o *Options, set *folder.Set, id *Identity) error {
	for _, e := range set.Entries {
		if err := e.Prepare(o.Settings, id.Credentials, id.Seeds); err != nil {
			return err
		}
	}
	for i := len(set.Entries) - 1; i >= 0; i-- { // the first folder holds a founder's pending commands
		if err := cluster.WriteIdentity(set.Entries[i].Dir, set.Entries[i].Identity); err != nil {
			return err
		}
	}
	return nil
}
