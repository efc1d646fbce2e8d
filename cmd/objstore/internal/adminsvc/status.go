package adminsvc

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/cmd/objstore/internal/s3rdma"
	"objstore/internal/ident"
	"objstore/internal/verbs"
	"objstore/internal/wire"
	"objstore/metadata/host"
)

// statusTimeout is how long one node may take to report its status.
const statusTimeout = 2 * time.Second

// nodeStatus is a node's report to the node that answers admin info.
type nodeStatus struct {
	Drives    []admin.DriveInfo `json:"drives"`
	RDMA      *admin.RDMAInfo   `json:"rdma,omitempty"`
	Groups    []admin.GroupInfo `json:"groups"`              // those that it leads, and those whose replica has stopped
	Addresses []string          `json:"addresses,omitempty"` // of its interfaces, for OBJ_S3_RDMA_LOCAL
	S3RDMA    admin.S3RDMAInfo  `json:"s3_rdma"`
	Replaced  []ident.Drive     `json:"replaced,omitempty"` // only from older nodes: drives that wait for a restart
	Warnings  []string          `json:"warnings,omitempty"` // about data folders that hold no drive

	EmulatedRDMA bool   `json:"emulated_rdma,omitempty"`
	Version      string `json:"version,omitempty"`
}

func (s *Service) ownStatus() nodeStatus {
	st := nodeStatus{Addresses: s3rdma.InterfaceAddresses(), S3RDMA: s.deps.S3RDMA(), EmulatedRDMA: verbs.EmulatedSysfs(),
		Version: s.deps.Version}
	st.Drives, st.Warnings = s.deps.Drives.Status()
	if r, on := s.deps.RDMA(); on {
		st.RDMA = &r
	}
	for _, r := range s.deps.Replicas.Status() {
		leading := r.Leader == r.Replica
		if leading || r.Stopped != "" && r.Cause != host.StopRemoved {
			g := groupInfo(r, leading)
			g.ScrubEnded = s.deps.Repair.ScrubEnded(r.Group)
			st.Groups = append(st.Groups, g)
		}
	}
	v := s.deps.Source.View()
	for _, d := range st.Drives {
		for _, r := range s.deps.Replicas.Damaged(v, ident.Drive(d.ID)) {
			if r.Gone {
				st.Groups = append(st.Groups, admin.GroupInfo{ID: uint32(r.Group), Drive: d.ID, Stopped: "it is gone: the drive lost writes or was restored from an old copy"})
			}
		}
	}
	return st
}

// handleAdmin returns this node's status, or runs a request for one of its drives.
func (s *Service) handleAdmin(ctx context.Context, _ wire.Peer, req []byte) ([]byte, error) {
	if len(req) > 0 {
		return s.handleDrive(ctx, req)
	}
	return json.Marshal(s.ownStatus())
}

func statusOf(ctx context.Context, caller wire.Caller, id ident.Node) (nodeStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var st nodeStatus
	reply, err := caller.Call(ctx, id, wire.MethodAdmin, nil)
	if err == nil {
		err = json.Unmarshal(reply, &st)
	}
	return st, err
}

// Addresses asks a node for the addresses of its interfaces.
func Addresses(ctx context.Context, caller wire.Caller, id ident.Node) ([]string, error) {
	st, err := statusOf(ctx, caller, id)
	return st.Addresses, err
}

// allStatus asks all members in parallel.
func (s *Service) allStatus(ctx context.Context, v *cluster.View) (map[ident.Node]nodeStatus, map[ident.Node]error) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	states, errs := map[ident.Node]nodeStatus{}, map[ident.Node]error{}
	for id, nd := range v.Nodes {
		if nd.Removed {
			continue
		}
		wg.Go(func() {
			st, err := statusOf(ctx, s.deps.Caller, id)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				errs[id] = err
				return
			}
			states[id] = st
		})
	}
	wg.Wait()
	return states, errs
}

// groupInfo describes a group from one replica's status; only its leader knows how far the others are.
func groupInfo(s host.GroupStatus, leading bool) admin.GroupInfo {
	gi := admin.GroupInfo{ID: uint32(s.Group), Leader: uint32(s.LeaderOn), Term: s.Term, Applied: s.Applied, Settled: s.Settled, Stopped: s.Stopped}
	if s.Stopped != "" {
		gi.Drive, gi.NeedsUpgrade = uint32(host.ReplicaDrive(s.Replica)), s.Cause == host.StopUnknownEntry
	}
	for _, m := range s.Members {
		mi := admin.MemberInfo{Node: uint32(m.Node), Drive: uint32(host.ReplicaDrive(m.Replica)), Learner: m.Learner}
		if leading {
			mi.Match = s.Progress[m.Replica]
		}
		gi.Members = append(gi.Members, mi)
	}
	return gi
}
