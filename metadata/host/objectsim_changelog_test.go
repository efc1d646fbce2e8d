package host_test

import (
	"fmt"
	"slices"

	"objstore/internal/ident"
	"objstore/metadata"
)

const changeDelivered moveEvent = "change delivered"

// logSim is a subscriber of the first bucket in a world with write IDs. Gateways deliver its changes
// and commit its cursor, through elections, crashes and snapshots.
type logSim struct {
	subscribed bool
	written    []uint64                   // the Seq of each object that was stored since then, in order
	delivered  map[uint64]metadata.Change // by position
}

// followLog notes a command that took effect.
func (l *objects) followLog(cmd *metadata.Command, res *metadata.Result) {
	s := &l.writes.log
	s.subscribed = s.subscribed || cmd.Op == metadata.OpSetNotifications
	stores := cmd.Op == metadata.OpPut || (cmd.Op == metadata.OpCompleteUpload && res.Version == cmd.Version.ID)
	if s.subscribed && stores && cmd.Bucket == l.buckets[0].id {
		s.written = append(s.written, res.Seq)
	}
}

func changesOf(bucket ident.ID) *metadata.Query {
	return &metadata.Query{Op: metadata.QueryChanges, Bucket: bucket, Generation: spanOf(bucket).gen}
}

// stirLog subscribes, or delivers what the log has.
func (l *objects) stirLog(gw *gateway) {
	l.ask(gw, changesOf(l.buckets[0].id), func(a *metadata.Answer, err error) {
		if err != nil {
			return
		}
		log, ignore := &a.Logs[0], func(*metadata.Result, error) {}
		if len(log.Subscribers) == 0 {
			l.command(gw, nil, log.Command(metadata.OpSetNotifications, metadata.LogCommand{Subscribers: []metadata.Subscriber{{Name: "s"}}}), ignore)
		} else if n := len(a.Changes); n > 0 {
			l.deliverChanges(a.Changes)
			l.count(changeDelivered)
			advance := metadata.CursorAdvance{Name: "s", ID: log.Subscribers[0].ID, Position: a.Changes[n-1].Position}
			l.command(gw, nil, log.Command(metadata.OpAdvanceCursor, metadata.LogCommand{Advance: advance}), ignore)
		}
	})
}

func (l *objects) deliverChanges(changes []metadata.Change) {
	delivered := l.writes.log.delivered
	for _, c := range changes {
		if old, ok := delivered[c.Position]; ok && old != c {
			l.w.Failf("change log: %+v became %+v", old, c)
		}
		delivered[c.Position] = c
	}
}

// checkLog requires that each stored object was logged once and in order, and no other.
func (l *objects) checkLog() error {
	if l.writes == nil {
		return nil
	}
	a, err := l.answer(changesOf(l.buckets[0].id))
	if err != nil {
		return err
	}
	l.deliverChanges(a.Changes)
	var logged []uint64
	for position := uint64(1); position <= a.Logs[0].End; position++ {
		c, ok := l.writes.log.delivered[position]
		if !ok {
			return fmt.Errorf("change log: position %d was trimmed before its delivery", position)
		}
		if c.Kind.AddsVersion() && !c.DeleteMarker {
			logged = append(logged, c.Seq)
		}
	}
	if !slices.Equal(logged, l.writes.log.written) {
		return fmt.Errorf("change log: it has the versions %v, but %v were stored", logged, l.writes.log.written)
	}
	return nil
}
