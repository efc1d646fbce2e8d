package condition_test

import (
	"slices"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/node/internal/health/condition"
)

// reform starts over with another layout. The first drives have the voters.
func (s *sim) reform(level, nodes int, k, m uint8) {
	other := newSim(s.t, layout{level: level, nodes: nodes, drives: 1, k: k, m: m})
	s.state, s.log = other.state, other.log
	if k > 0 {
		s.voteOn([]ident.Drive{1, 2, 3, 4, 5}[:s.View().WantedVoters()]...)
	}
}

// form starts over with a cluster that still waits for nodes.
func (s *sim) form(joined, expected int) {
	other := newSim(s.t, layout{level: format.Newest, nodes: joined, absent: expected - joined, drives: 1})
	s.state, s.log = other.state, other.log
}

// twoDrives starts over with one node that mirrors two drives.
func (s *sim) twoDrives() {
	other := newSim(s.t, layout{level: format.Newest, nodes: 1, drives: 2, k: 1, m: 1})
	s.state, s.log = other.state, other.log
}

func failed(d *admin.DriveInfo) {
	d.State = "failed"
	d.Unreadable = true
	d.MetadataFault = "EIO"
}

func (s *sim) stop(drive uint32, reason string) {
	s.reports[ident.Node(drive)] = func(r *condition.Report) { r.Groups = []admin.GroupInfo{{ID: 1, Drive: drive, Stopped: reason}} }
}

// damageBesides queues the repair of a blob that lacks two shards, neither of which is on the drive.
func (s *sim) damageBesides(drive ident.Drive) {
	s.damage(slices.DeleteFunc([]int{0, 1, 2}, func(slot int) bool { return s.View().PGs[0].Drives[slot] == drive })[:2]...)
}

func (s *sim) cut(from ident.Node, links ...condition.Link) {
	s.reports[from] = func(r *condition.Report) { r.Broken = links }
}

func relayed(peer ident.Node) condition.Link {
	return condition.Link{Peer: peer, Port: condition.PortInternode, Relayed: true, Why: "timeout"}
}

// withSpare adds node n5 with its share of the data.
func (s *sim) withSpare() {
	s.join("", 1)
	s.startMoves()
	s.finishMoves()
	s.voteOn(1, 2, 3, 4, 5)
}

func (s *sim) rebuilt() {
	s.withSpare()
	s.kill(5)
	s.startMoves()
	s.finishMoves()
}

func (s *sim) drain(id ident.Drive) {
	s.apply(cluster.Command{Op: cluster.OpDriveMode, Mode: cluster.ModeDrain, DriveIDs: []ident.Drive{id}, Epoch: s.View().Epoch})
}
