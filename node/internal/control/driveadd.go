package control

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

const opAddDrive = "admin.add_drive"

// AddDrive implements server.DriveManager. The node that has the folder does the work.
func (s *Service) AddDrive(ctx context.Context, req admin.AddDriveRequest) (added admin.AddedDrive, err error) {
	v, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return added, err
	}
	n := memberCalled(v, req.Node)
	if n == nil {
		return added, oerr.Errorf(opAddDrive, oerr.InvalidArgument, "no node is called %.64q: objstore admin info lists the nodes", req.Node)
	}
	if !s.answers(ctx, n.ID) {
		return added, oerr.Errorf(opAddDrive, oerr.Unavailable, "node %s is not responding: start it, then try again", n.Name)
	}
	ctx, cancel := context.WithTimeout(ctx, driveCallTimeout)
	defer cancel()
	reply, err := s.deps.Caller.Call(ctx, n.ID, wire.MethodAddDrive, []byte(req.Path))
	if err != nil {
		return added, oerr.Errorf(opAddDrive, oerr.KindOf(err), "node %s: %w", n.Name, err)
	}
	err = json.Unmarshal(reply, &added)
	added.Node, added.NodeName = uint32(n.ID), n.Name
	return added, err
}

// handleAddDrive adds the folder whose path is the request.
func (s *Service) handleAddDrive(ctx context.Context, _ wire.Peer, path []byte) ([]byte, error) {
	a, err := s.deps.Tasks.Add(ctx, string(path))
	if err != nil {
		return nil, err
	}
	return json.Marshal(admin.AddedDrive{Drive: uint32(a.Drive), Path: a.Dir, Repeated: a.Repeated, Unlisted: a.Unlisted})
}

// memberCalled returns the member with this name, or else with this number, or nil.
func memberCalled(v *cluster.View, name string) (found *cluster.Node) {
	name = strings.TrimSpace(name)
	for _, n := range v.Nodes {
		switch {
		case n.Removed:
		case n.Name == name:
			return n
		case fmt.Sprint(n.ID) == name:
			found = n
		}
	}
	return found
}
