package cluster

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/metadata/host"
)

// The lost replicas may have handed out numbers that no survivor has heard of. A recovery skips this many.
const (
	recoveryNodeGap  = 32
	recoveryDriveGap = 1000
	recoveryEpochGap = 1000
)

// RecoveryEditor changes a copy of group 0 outside Raft, for objstore recover. Call its methods in the order in which they
// are declared. It belongs to one goroutine.
type RecoveryEditor struct {
	s    *State
	mark mark
}

// NewRecoveryEditor reads group 0's rows and raises the format level. The lost nodes would block a normal upgrade.
func NewRecoveryEditor(rows host.Reader) (*RecoveryEditor, error) {
	s, m, err := loadState(rows)
	if err != nil {
		return nil, err
	}
	if err := s.applyRaiseFormat(&Command{Format: format.Newest}).Err(); err != nil {
		return nil, err
	}
	return &RecoveryEditor{s: s, mark: m}, nil
}

// View returns the state with the changes so far.
func (e *RecoveryEditor) View() *View { return e.s.View() }

// AddSurvivor makes the map agree with a surviving node's data folders, which may be newer than the map. The Generation of each
// drive is the highest that its folder has seen. Afterwards the drive's next replica ID is unused.
func (e *RecoveryEditor) AddSurvivor(n Node, drives []Drive) error {
	s := e.s
	if old := s.view.Nodes[n.ID]; s.view.Excluded(n.ID) || (old != nil && old.Removed) {
		return fmt.Errorf("node %d (%s) was removed from the cluster and cannot take part: stop objstore recover there", n.ID, n.Name)
	} else if old == nil {
		s.putNode(&n)
	}
	for _, d := range drives {
		old := s.view.Drives[d.ID]
		switch {
		case old == nil:
			d.Node = n.ID
			s.putDrive(&d)
		case old.State == DriveRemoved, s.view.excludesDrive(d.UUID), d.Incarnation <= old.Incarnation && d.UUID != old.UUID:
			return fmt.Errorf("data folder %s of node %s holds drive %d, which was removed or replaced: omit that folder", d.Path, n.Name, d.ID)
		case d.Incarnation > old.Incarnation:
			if next := *s.view.Nodes[n.ID]; next.Rack == "" && s.view.RequiresRack() { // as in applyAddNode
				next.Rack = s.view.Nodes[old.Node].Rack
				s.putNode(&next)
			}
			s.incarnate(old, &d, n.ID)
			if !s.hasDrives(old.Node) { // n has replaced it
				s.removeNode(s.view.Nodes[old.Node])
			}
		}
		next := *s.view.Drives[d.ID]
		if next.Generation = max(next.Generation, d.Generation); next.Generation == math.MaxUint16 {
			return fmt.Errorf("drive %d has used up its replica IDs: omit %s and declare the drive lost", d.ID, d.Path)
		}
		s.nextGeneration(next)
	}
	return nil
}

func (s *State) hasDrives(n ident.Node) bool {
	for _, d := range s.view.Drives {
		if d.Node == n && d.State != DriveRemoved {
			return true
		}
	}
	return false
}

// ShutOut gives up every node except the survivors, and the survivors' lost drives. lastNode and lastDrive are the highest
// numbers that a survivor has heard of. The drives are fenced and out, so their data is rebuilt as soon as there is room.
func (e *RecoveryEditor) ShutOut(survivors []ident.Node, lostDrives []ident.Drive, lastNode ident.Node, lastDrive ident.Drive, now time.Time) Exclusion {
	s := e.s
	h := s.head
	h.LastNode, h.LastDrive = max(h.LastNode, lastNode)+recoveryNodeGap, max(h.LastDrive, lastDrive)+recoveryDriveGap
	s.setHead(h)
	x := Exclusion{LastNode: h.LastNode, Survivors: slices.Sorted(slices.Values(survivors))}
	if r := s.view.Recovery; r != nil {
		x.LostDrives = slices.Clone(r.LostDrives)
	}
	for _, id := range sortedKeys(s.view.Drives) {
		d := *s.view.Drives[id]
		if d.State == DriveRemoved || (!x.Excludes(d.Node) && !slices.Contains(lostDrives, id)) {
			continue
		}
		if !x.Excludes(d.Node) && !slices.Contains(x.LostDrives, d.UUID) {
			x.LostDrives = append(x.LostDrives, d.UUID)
		}
		d.State = DriveFenced
		d.Out = true
		d.DownSince = cmp.Or(d.DownSince, now.UnixMilli())
		s.putDrive(&d)
	}
	for _, id := range sortedKeys(s.view.Nodes) {
		n := *s.view.Nodes[id]
		if n.Removed || !x.Excludes(id) {
			continue
		}
		if slices.ContainsFunc(survivors, func(o ident.Node) bool { return s.view.Nodes[o].Name == n.Name }) {
			n.Name = fmt.Sprint("lost-", id) // its name was reused after the backup
		}
		n.Maintenance = false
		s.putNode(&n)
	}
	for _, hash := range sortedKeys(s.tokens) { // they may have been used since
		s.dropToken(hash)
	}
	return x
}

// Knows reports whether the map has the drive of a group's member, and has issued its replica ID.
func (e *RecoveryEditor) Knows(m host.Member) bool {
	d := e.s.view.Drives[host.ReplicaDrive(m.Replica)]
	return d != nil && e.s.view.Nodes[m.Node] != nil && d.issued(m.Replica, e.s.head.Format)
}

// NewReplica returns a voter with an unused ID on a drive that was given to AddSurvivor.
func (e *RecoveryEditor) NewReplica(d ident.Drive) Replica { return replicaOn(e.s.view.Drives[d]) }

// SetReplicas records a group's members.
func (e *RecoveryEditor) SetReplicas(g ident.Group, replicas []Replica) {
	next := *e.s.view.Groups[g]
	next.Replicas = replicas
	e.s.putGroup(&next)
}

// MatchBuckets makes the buckets agree with the spans that each metadata group has, and raises the map epoch above the spans'
// minimum. The controller creates the span of a bucket that lacks one. A span without a bucket gets a new name, because its
// objects would otherwise be unreachable, and then be deleted as orphans.
func (e *RecoveryEditor) MatchBuckets(spans map[ident.Group][]metadata.Span, now time.Time) []RecoveredBucket {
	s := e.s
	var changed []RecoveredBucket
	h, present := s.head, map[ident.ID]bool{}
	for _, g := range sortedKeys(spans) {
		for _, sp := range spans[g] {
			h.Epoch, present[sp.Bucket] = max(h.Epoch, sp.MinEpoch), true
			if s.view.ByID[sp.Bucket] != nil || sp.Sealed {
				continue // a sealed span is empty, and the controller finishes its deletion
			}
			b := &Bucket{ID: sp.Bucket, Name: "recovered-" + sp.Bucket.String(), State: BucketActive, Created: now.UnixMilli(), Owner: RootID,
				Spans: []SpanRef{{Start: sp.Start, End: sp.End, Generation: sp.Generation, Group: g}}}
			s.unretire(b.ID)
			s.putBucket(b)
			changed = append(changed, RecoveredBucket{ID: b.ID, Name: b.Name, Renamed: true})
		}
	}
	for _, name := range sortedKeys(s.view.Buckets) {
		b := *s.view.Buckets[name]
		if b.State == BucketActive && !present[b.ID] {
			b.State = BucketCreating
			changed = append(changed, RecoveredBucket{ID: b.ID, Name: name})
		}
		b.MayEncrypt = true // the span's default encryption may be newer than these rows
		s.putBucket(&b)
	}
	h.Epoch, h.SpanEpoch = h.Epoch+recoveryEpochGap, h.SpanEpoch+recoveryEpochGap
	s.setHead(h)
	return changed
}

// unretire lets a removed bucket's ID be used again. The window's rows have no gaps, so a random ID takes its place.
func (s *State) unretire(id ident.ID) {
	w := &s.retired
	if seq, ok := w.byID[id]; ok {
		filler := ident.New()
		delete(w.byID, id)
		w.rows[seq], w.byID[filler] = filler, seq
		s.put(seqKey(rowRetired, seq), filler)
	}
}

// RowChange is one row to write. A nil Value deletes it.
type RowChange struct{ Key, Value []byte }

// Finish opens the recovery r, and returns the changes to the original rows in order. index is group 0's new log index.
func (e *RecoveryEditor) Finish(r *Recovery, index uint64) []RowChange {
	s := e.s
	s.putRecovery(r)
	s.restartRetirements()
	s.own(partSettings)
	s.view.Setting[SettingRecovery] = time.UnixMilli(r.Began).UTC().Format(time.RFC3339)
	s.put(textKey(rowSetting, SettingRecovery), s.view.Setting[SettingRecovery])
	var rows []RowChange
	for _, c := range s.takeChanges() {
		rows = append(rows, RowChange{[]byte(c.key), c.value})
	}
	return append(rows, RowChange{[]byte(keyMark), mark{index: index, chain: e.mark.chain}.encode()})
}
