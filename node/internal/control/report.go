package control

import (
	"context"
	"encoding/json"
	"time"

	"objstore/admin"
	"objstore/internal/ident"
	"objstore/internal/verbs"
	"objstore/internal/wire"
	"objstore/metadata/host"
	"objstore/node/internal/health/condition"
	"objstore/node/internal/network/s3rdma"
)

// statusTimeout is how long one node may take to report its status.
const statusTimeout = 2 * time.Second

func (s *Service) ownStatus() condition.Report {
	st := condition.Report{Addresses: s3rdma.InterfaceAddresses(), S3RDMA: s.deps.S3RDMA(), EmulatedRDMA: verbs.EmulatedSysfs(),
		Version: s.deps.Version, Failing: s.deps.S3Failing(), Throttled: s.deps.S3Throttled(), KeyProblem: s.deps.KeyProblem()}
	st.ClientFaults = s.deps.ClientFaults()
	st.Sealing = s.deps.Sealing()
	st.Preflight = s.deps.Preflight()
	st.NamedKeyProblems = s.deps.NamedKeys()
	st.Providers = s.deps.Providers()
	st.Drives, st.Warnings = s.deps.Drives.Status()
	st.Slow = s.deps.Slow()
	st.ScrubBehind = s.deps.Scrub()
	st.Delivering = s.deps.Backlogs.Delivering()
	st.Proxies = s.deps.Proxies()
	links := s.deps.Links()
	st.Reaches, st.Broken = describeLinks(links, time.Now())
	st.Unresolved = unresolvedPeers(links)
	for _, t := range s.deps.Twins() {
		st.Twins = append(st.Twins, condition.Twin{Node: t.Node, Refused: t.Refused, Running: t.Running})
	}
	if r, on := s.deps.RDMA(); on {
		st.RDMA = &r
	}
	for _, r := range s.deps.Replicas.Status() {
		leading := r.Leader == r.Replica
		if leading || (r.Stopped != "" && r.Cause != host.StopRemoved) {
			g := groupInfo(r, leading)
			g.ScrubEnded = s.deps.Repair.ScrubEnded(r.Group)
			st.Groups = append(st.Groups, g)
		}
	}
	if len(st.Groups) > 0 {
		st.Rebuilds = s.deps.Repair.RebuildReport()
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

func statusOf(ctx context.Context, caller wire.Caller, id ident.Node) (condition.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var st condition.Report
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

// groupInfo describes a group from one replica's status; only its leader knows how far the others are.
func groupInfo(s host.GroupStatus, leading bool) admin.GroupInfo {
	gi := admin.GroupInfo{ID: uint32(s.Group), Leader: uint32(s.LeaderOn), Term: s.Term, Applied: s.Applied, Settled: s.Settled, Stopped: s.Stopped,
		Disputed: s.Disputed}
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
