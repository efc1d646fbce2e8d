package firststart

import (
	"context"
	"errors"
	"fmt"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/keys/secretfile"
	"objstore/node/internal/storage/folder"
)

// savedJoin is the content of folder.JoinFile.
type savedJoin struct {
	Token   string          `json:"token"`
	Key     []byte          `json:"key"` // PKCS #8
	Request pki.JoinRequest `json:"request"`
}

// Join asks a member to admit this node, and formats the empty, locked folders. It retries until ctx ends while the
// cluster cannot answer.
//
// A saved request with the same name and folders goes first, whatever the token file now holds: the cluster may have
// admitted it already. It may consume its token only if the file still holds that token. If the cluster refuses it,
// Join makes a new request.
func Join(ctx context.Context, cfg Config) (*Result, error) {
	cfg.Names.Prepare(ctx, cfg.Member)
	if isOwnAddress(ctx, cfg) {
		return nil, fmt.Errorf("--join: %s is this node's own internode address; give that of a node that is already a member, "+
			"or replace --join and --token-file with --bootstrap-expect to create a cluster", cfg.Member)
	}
	if err := CheckLoopback(ctx, cfg.Names, cfg.Self.Internode, cfg.Self.Gossip, cfg.Member); err != nil {
		return nil, err
	}
	earlier, err := findJoin(cfg)
	if err != nil {
		return nil, err
	}
	if earlier != nil && earlier.matches(cfg) {
		cfg.Log.Info("resuming an interrupted join")
		if err := earlier.write(cfg); err != nil { // some folders may lack it
			return nil, err
		}
		resumeOnly := !earlier.hasToken(cfg.TokenFile)
		result, err := earlier.join(ctx, cfg, resumeOnly)
		if refusal, ok := errors.AsType[*refusedError](err); !ok || (!refusal.byMember && !resumeOnly) {
			return result, err
		}
		cfg.Log.Info("the interrupted join was refused; making a new request", "error", err)
	}
	saved, err := newJoin(cfg)
	if err != nil {
		return nil, err
	}
	if err := saved.write(cfg); err != nil {
		return nil, err
	}
	result, err := saved.join(ctx, cfg, false)
	if errors.As(err, new(*refusedError)) { // leave the folders as they were
		err = errors.Join(err, earlier.write(cfg))
	}
	return result, err
}

// findJoin returns the request from the first folder that has a readable one, or nil. A request that only lacks its
// node key is an error, because the cluster may have admitted it.
func findJoin(cfg Config) (_ *savedJoin, locked error) {
	for _, dir := range cfg.Dirs {
		saved := new(savedJoin)
		if _, err := folder.ReadSecret(dir, folder.JoinFile, saved, cfg.NodeKey); err == nil {
			return saved, nil
		} else if errors.Is(err, pki.ErrNodeKey) {
			locked = err
		}
	}
	return nil, locked
}

// matches reports whether the request is for this name and these folders.
func (s *savedJoin) matches(cfg Config) bool {
	var dirs []string
	for _, d := range s.Request.Drives {
		dirs = append(dirs, d.Path)
	}
	return s.Request.Name == cfg.Self.Name && sameDirs(dirs, cfg.Dirs)
}

func newJoin(cfg Config) (*savedJoin, error) {
	token, err := secretfile.ReadToken(cfg.TokenFile)
	if err != nil {
		return nil, fmt.Errorf("--token-file: %w", err)
	}
	key, csr, err := pki.NewKey()
	if err != nil {
		return nil, err
	}
	req := pki.NewJoinRequest(token, csr)
	req.Name = cfg.Self.Name
	for _, dir := range cfg.Dirs {
		req.Drives = append(req.Drives, pki.JoinDrive{UUID: ident.New(), Path: dir, Capacity: folder.Capacity(dir)})
	}
	req.StartID = req.ResumeID()
	return &savedJoin{Token: token.Text(), Key: key, Request: *req}, nil
}

// hasToken reports whether the file holds the saved token.
func (s *savedJoin) hasToken(file string) bool {
	token, err := secretfile.ReadToken(file)
	return err == nil && token.Text() == s.Token
}

// write saves the request in every folder. A nil request removes the file.
func (s *savedJoin) write(cfg Config) error {
	for _, dir := range cfg.Dirs {
		var err error
		if s == nil {
			err = folder.RemoveState(dir, folder.JoinFile)
		} else {
			err = folder.WriteSecret(dir, folder.JoinFile, s, cfg.NodeKey)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// join sends the request with this process's addresses, and applies the plan that the reply gives.
func (s *savedJoin) join(ctx context.Context, cfg Config, resumeOnly bool) (*Result, error) {
	token, err := pki.ParseToken(s.Token)
	if err != nil {
		return nil, fmt.Errorf("%s: %w: empty the data folders to begin again", folder.JoinFile, err)
	}
	req := s.Request
	req.ResumeOnly = resumeOnly
	req.S3 = cfg.Self.S3
	req.Admin = cfg.Self.Admin
	req.Internode = cfg.Self.Internode
	req.Gossip = cfg.Self.Gossip
	reply, err := ask(ctx, cfg, token, req)
	if err != nil {
		return nil, err
	}
	creds, err := pki.NewCredentialsFrom(reply.ClusterID, reply.Node, reply.Keyring(s.Key))
	if err != nil {
		return nil, err
	}
	p := &plan{Seeds: folder.Seeds{}}
	if reply.Format >= format.SealedSecrets { // below it, the old binary must be able to open the folders
		p.key = cfg.NodeKey
	}
	if p.Credentials, err = creds.Encode(); err != nil {
		return nil, err
	}
	for _, n := range reply.Nodes {
		p.Seeds[n.Node] = n.Internode
	}
	for i, d := range req.Drives {
		id := cluster.Identity{Format: reply.Format, ClusterID: reply.ClusterID, Node: reply.Node, NodeName: req.Name,
			Drive: reply.Drives[i], DriveUUID: d.UUID, Incarnation: 1}
		if len(reply.Incarnations) > 0 {
			id.Incarnation = reply.Incarnations[i]
		}
		p.Folders = append(p.Folders, plannedFolder{d.Path, id})
	}
	return p.apply(cfg.Settings)
}
