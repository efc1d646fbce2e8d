package firststart

import (
	"crypto/rand"
	"fmt"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/medianclock"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/node/internal/storage/folder"
)

// Found formats empty, locked folders as node 1 of a new cluster. The caller then proposes the commands in
// folder.FoundingFile.
func Found(cfg Config) (*Result, error) {
	for _, dir := range cfg.Dirs {
		if folder.Has(dir, folder.JoinFile) {
			return nil, fmt.Errorf("data folder %s holds an interrupted join: repeat the command with --join to finish it, or empty the data folders to create a new cluster", dir)
		}
	}
	ca, creds, err := newClusterKeys(time.Now())
	if err != nil {
		return nil, err
	}
	root := &folder.RootCredential{AccessKey: cfg.Settings.RootAccessKey, SecretKey: cfg.Settings.RootSecretKey, Region: cfg.Settings.Region()}
	if root.AccessKey == "" {
		root.AccessKey, root.SecretKey = "OBJ"+rand.Text()[:17], rand.Text()+rand.Text()[:14]
	}
	var first *cluster.Command
	if cfg.NodeKey != nil {
		first, err = cluster.SealedInit(ca, creds.SealKey, max(cfg.Expect, 1), root.AccessKey, root.SecretKey)
	} else {
		first, err = cluster.Init(ca, creds.SealKey, creds.Gossip, max(cfg.Expect, 1), root.AccessKey, root.SecretKey)
	}
	if err != nil {
		return nil, err
	}
	p := &plan{key: cfg.NodeKey, Root: root, Seeds: folder.Seeds{}, Founding: &Founding{Commands: []*cluster.Command{
		first,
		{Op: cluster.OpRaiseFormat, RequestID: ident.New(), Format: format.Newest},
		{Op: cluster.OpAddNode, RequestID: ident.New(), Node: &cfg.Self},
	}}}
	if p.Credentials, err = creds.Encode(); err != nil {
		return nil, err
	}
	for i, dir := range cfg.Dirs {
		id := cluster.Identity{Format: format.Newest, ClusterID: ca.Cluster, Node: 1, NodeName: cfg.Self.Name,
			Drive: ident.Drive(i + 1), DriveUUID: ident.New(), Incarnation: 1}
		p.Folders = append(p.Folders, plannedFolder{dir, id})
		p.Founding.Commands = append(p.Founding.Commands, &cluster.Command{Op: cluster.OpAddDrive, RequestID: ident.New(),
			Drive: &cluster.Drive{Node: 1, UUID: id.DriveUUID, Path: dir, Capacity: folder.Capacity(dir)}})
	}
	return p.apply(cfg.Settings)
}

// newClusterKeys returns a new cluster's CA and the credentials of its node 1. It refuses a clock that was never
// set, because the certificates would expire when it is corrected.
func newClusterKeys(now time.Time) (*pki.CA, *pki.Credentials, error) {
	if now.Year() < medianclock.EarliestYear {
		return nil, nil, fmt.Errorf("this machine's clock shows %s: set it, or wait for NTP, before you create a cluster", now.Format(time.DateOnly))
	}
	ca, err := pki.NewCA(ident.New(), now)
	if err != nil {
		return nil, nil, err
	}
	key, csr, err := pki.NewKey()
	if err != nil {
		return nil, nil, err
	}
	cert, err := pki.IssueNode(ca, 1, csr, now)
	if err != nil {
		return nil, nil, err
	}
	gossipKey := make([]byte, 32)
	rand.Read(gossipKey)
	creds, err := pki.NewCredentials(ca.Cluster, 1, ca.Cert.Raw, cert, key, pki.NewSealKey(), gossipKey)
	return ca, creds, err
}
