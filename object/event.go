package object

import (
	"objstore/blob"
	"objstore/internal/ident"
)

// EventKind says what an Event reports.
type EventKind uint8

const (
	EventShardFailed  = EventKind(blob.EventShardFailed)  // a shard of a put was refused or failed; Err says why
	EventShardDropped = EventKind(blob.EventShardDropped) // a stream held a put up and was given up
	EventEarlyAck     = EventKind(blob.EventEarlyAck)     // a put was committed with a shard missing
	EventLanded       = EventKind(blob.EventLanded)       // a late shard became durable
	EventHedged       = EventKind(blob.EventHedged)       // a read was late, another shard was asked
	EventDegraded     = EventKind(blob.EventDegraded)     // body bytes were rebuilt
	EventShardBad     = EventKind(blob.EventShardBad)     // a shard was read and is missing or corrupt; reported for repair
	EventAbandoned    = EventKind(blob.EventAbandoned)    // a failed put's blob was abandoned, its shards removed where reachable
	EventLeftOrphan   = EventKind(blob.EventLeftOrphan)   // a failed put could not be cleaned up now; orphan collection will find it
)

// String returns the kind's name as it stands in metrics labels and logs.
func (k EventKind) String() string { return blob.EventKind(k).String() }

// Event is something an operator may want to count or to see. The engine emits events and never logs.
type Event struct {
	Kind  EventKind
	Blob  ident.ID
	Index uint8       // shard
	Drive ident.Drive // 0 when it concerns no single drive
	Err   error       // why, if known
}

func (e *Engine) emit(ev blob.Event) {
	e.d.OnEvent(Event{EventKind(ev.Kind), ev.Blob, ev.Index, ev.Drive, ev.Err})
}
