package adminsvc

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// Info implements admin.Node. Every node is asked at the same time; who does not answer is reported as it is known.
func (s *Service) Info(ctx context.Context) (admin.Info, error) {
	v := s.deps.Source.View()
	info := admin.Info{ClusterID: v.ClusterID.String(), Format: v.Format, Formed: v.Formed, Expect: v.Expect,
		MapEpoch: v.Epoch, PGs: len(v.PGs), Version: s.deps.Version, AnsweredBy: uint32(s.deps.Self),
		Buckets: len(v.Buckets), Recovering: v.Recovering(), Transport: s.shardBytes(), Time: time.Now(), Moves: unfinishedMoves(v)}
	if v.Formed {
		info.Profile = v.Profile.String()
		info.Survives = cluster.DescribeLayout(v)
	}
	states, errs := s.allStatus(ctx, v)
	groups := map[uint32]admin.GroupInfo{}
	drives := map[uint32]admin.DriveInfo{}
	leaders := map[uint32]int{}
	for _, id := range sortedKeys(states) {
		st := states[id]
		for _, w := range st.Warnings {
			info.Warnings = append(info.Warnings, fmt.Sprintf("node %s: %s", nodeName(v, id), w))
		}
		for _, d := range st.Drives {
			drives[d.ID] = d
		}
		for _, g := range st.Groups {
			if g.Leader == uint32(id) && g.Term >= groups[g.ID].Term {
				groups[g.ID] = g
			}
			if g.Stopped != "" {
				info.StoppedReplicas = append(info.StoppedReplicas, admin.StoppedReplica{Node: uint32(id), Drive: g.Drive, Group: g.ID, Reason: g.Stopped,
					NeedsUpgrade: g.NeedsUpgrade})
			}
		}
	}
	for _, g := range groups {
		leaders[g.Leader]++
	}
	for _, id := range sortedKeys(states) {
		if r := states[id].RDMA; r != nil {
			info.RDMA = append(info.RDMA, *r)
		}
	}
	for _, id := range sortedKeys(v.Nodes) {
		nd := v.Nodes[id]
		if nd.Removed {
			continue
		}
		if st, ok := states[id]; ok && st.S3RDMA.State != "" {
			info.S3RDMA = append(info.S3RDMA, st.S3RDMA)
		}
		state := admin.StateAlive
		if err := errs[id]; err != nil {
			state = admin.StateUnknown
			if alive, known := s.deps.Members.Liveness(id); known && !alive {
				state = admin.StateDead
			}
			info.Warnings = append(info.Warnings, fmt.Sprintf("node %s did not answer: %s", nd.Name, oerr.Message(err)))
		}
		info.Nodes = append(info.Nodes, admin.NodeInfo{ID: uint32(id), Name: nd.Name, State: state, S3: nd.S3, Admin: nd.Admin,
			Internode: nd.Internode, Leaders: leaders[uint32(id)], Rack: nd.Rack, Maintenance: nd.Maintenance, EmulatedRDMA: states[id].EmulatedRDMA,
			Version: states[id].Version})
	}
	addDrives(&info, v, states, drives)
	addRebuilds(&info, v, surveyOf(v, states), s.deps.RebuildAfter)
	for _, id := range sortedKeys(v.Groups) {
		gi, ok := groups[uint32(id)]
		if !ok {
			gi = admin.GroupInfo{ID: uint32(id)}
			for _, r := range v.Groups[id].Replicas {
				gi.Members = append(gi.Members, admin.MemberInfo{Node: uint32(r.Node), Drive: uint32(r.Drive), Learner: r.Learner})
			}
		}
		info.Groups = append(info.Groups, gi)
	}
	info.Repair = s.countRepairs(ctx, v)
	info.Redundancy = redundancy(v, info.Drives)
	info.Repair.Incomplete = info.Redundancy.UnavailableDrives > 0 || info.Moves.Rebuilding > 0
	info.Warnings = slices.Concat(info.Warnings, info.ReplicaWarnings(), info.SpaceWarnings(), info.LayoutWarnings())
	info.Health = info.Assess()
	return info, nil
}

// addDrives adds every drive in the cluster map to info, using the report of its node where there is one.
func addDrives(info *admin.Info, v *cluster.View, states map[ident.Node]nodeStatus, drives map[uint32]admin.DriveInfo) {
	loads := v.Loads()
	for _, id := range sortedKeys(v.Drives) {
		d := v.Drives[id]
		di, ok := drives[uint32(id)]
		_, answered := states[d.Node]
		unplaced := loads[id] == cluster.DriveLoad{}
		switch {
		case d.State == cluster.DriveRemoved:
			di = admin.DriveInfo{State: d.State.String()}
		case slices.Contains(states[d.Node].Replaced, id), ok && di.Incarnation < uint32(d.Incarnation):
			di.State, di.AwaitsRestart = cmp.Or(di.State, admin.StateMissing), true
			di.CapacityBytes = d.Capacity
			info.Warnings = append(info.Warnings, fmt.Sprintf("drive %d was replaced, but its new folder is not in use: %s", id, restartAdvice(v, d)))
		case !ok && answered:
			di = admin.DriveInfo{State: admin.StateMissing, CapacityBytes: d.Capacity}
			if !unplaced {
				info.Warnings = append(info.Warnings, fmt.Sprintf("drive %d is missing, so its shards are unavailable: %s", id, bringBack(v, d)))
			}
		case !ok:
			di = admin.DriveInfo{State: admin.StateUnknown, CapacityBytes: d.Capacity}
		case d.State != cluster.DriveActive:
			di.State = d.State.String()
		case di.Refilling:
			info.Warnings = append(info.Warnings, fmt.Sprintf("the inventory of drive %d is still running: the pending repair count may rise", id))
		}
		di.ID, di.Node, di.Incarnation, di.Path = uint32(id), uint32(d.Node), uint32(d.Incarnation), d.Path
		di.Unplaced, di.NearlyFull = unplaced, di.LowOnSpace()
		di.Out = d.Out && d.State != cluster.DriveRemoved
		if d.Mode != cluster.ModeIn {
			di.Mode = d.Mode.String()
		}
		info.Drives = append(info.Drives, di)
	}
}

func sortedKeys[K interface{ ~uint32 }, V any](m map[K]V) []K {
	keys := make([]K, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}

// countRepairs adds up the rows of all metadata groups; Known is false when one did not answer.
func (s *Service) countRepairs(ctx context.Context, v *cluster.View) admin.RepairInfo {
	ctx, cancel := context.WithTimeout(ctx, 2*statusTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	sum := admin.RepairInfo{Known: v.Formed}
	for id := range v.Groups {
		if id == 0 {
			continue
		}
		wg.Go(func() {
			a, err := s.deps.Router.GroupQuery(ctx, id, &metadata.Query{Op: metadata.QueryRepairCount})
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				sum.Known = false
				return
			}
			sum.Pending += a.Pending
			sum.Lost += a.Lost
		})
	}
	wg.Wait()
	return sum
}
