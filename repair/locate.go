package repair

import (
	"context"

	"objstore/blob"
	"objstore/cluster"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard"
)

// locateTries is how many maps one search may use.
const locateTries = 3

// Location is the result of a search for one shard.
type Location struct {
	// Drive has the shard. If the shard is missing it is the slot's drive, and if its state is unknown it is a drive that did
	// not answer. It is nil if the map has no such slot.
	Drive *cluster.Drive
	State shard.State
	Info  shard.Info
	Err   error
}

// Locate finds a shard on the holders of its slot and verifies it. The shard is missing only if every holder in the current
// map says so.
func (w *Worker) Locate(ctx context.Context, b *metadata.BlobRef, index uint8) Location {
	return w.locate(ctx, b, index, func(d *cluster.Drive) (shard.Info, error) { return w.stat(ctx, b, index, d, true) })
}

// locate is Locate with another way to ask a drive.
func (w *Worker) locate(ctx context.Context, b *metadata.BlobRef, index uint8, ask func(*cluster.Drive) (shard.Info, error)) Location {
	v := w.deps.Source.View()
	for try := 1; ; try++ {
		at := w.search(v, b, index, ask, nil)
		if at.State != shard.StateMissing {
			return at
		}
		// Drives accept an old map after a move, so their answers do not show that the map is current.
		now, err := w.drives.Sync(ctx)
		switch {
		case err != nil:
		case now.Epoch == v.Epoch:
			return at
		case try < locateTries:
			v = now
			continue
		default:
			err = oerr.Errorf("repair.check", oerr.Unavailable, "the map keeps changing")
		}
		return Location{Drive: at.Drive, State: shard.StateUnknown, Err: err}
	}
}

// search asks a slot's holders in v until one has a good copy. It begins with the slot's drive,
// whose copy is the one that counts. If givenUp is set, a drive that it selects and that does not
// answer counts as having none.
func (w *Worker) search(v *cluster.View, b *metadata.BlobRef, index uint8, ask func(*cluster.Drive) (shard.Info, error), givenUp func(*cluster.Drive) bool) Location {
	best := Location{State: shard.StateUnknown, Err: oerr.Errorf("repair.check", oerr.Unavailable, "the map has no drive for shard %d", index)}
	if inRetiredPG(v, &b.Blob) {
		best.State = shard.StateMissing
	}
	if slotDrive(v, &b.Blob, index) == nil {
		return best
	}
	for i, t := range w.drives.Search(v, &b.Blob, index, false) {
		d := v.Drives[t.Ref.Drive]
		at := Location{Drive: d}
		if d.Failed() && t.Source && !t.Health.Admit(blob.Reads) {
			at.Err = oerr.Errorf("repair.check", oerr.Unavailable, "drive %d has failed, and its shards are being rebuilt", d.ID)
		} else {
			at.Info, at.Err = ask(d)
			if d.Failed() {
				t.Health.RecordResult(blob.Reads, at.Err)
			}
		}
		if at.State = w.Judge(b, index, at.Info, at.Err); at.State == shard.StateOK {
			return at
		}
		if at.State == shard.StateUnknown && givenUp != nil && givenUp(d) {
			at.State = shard.StateMissing
		}
		if i == 0 || evidence(at.State) >= evidence(best.State) {
			best = at
		}
	}
	return best
}

// inRetiredPG reports whether a blob's placement group has no drives any more. Only a disaster recovery
// brings back the record of such a blob. Unless the recovery relinks it, the blob is lost.
func inRetiredPG(v *cluster.View, b *metadata.Blob) bool {
	return int(b.PG) < len(v.PGs) && v.PGs[b.PG].State == cluster.PGRetired
}

// evidence ranks the answers of holders that have no good copy. The highest describes the shard.
func evidence(s shard.State) int {
	return [...]int{shard.StateMissing: 0, shard.StateUnknown: 1, shard.StateCorrupt: 2, shard.StateWriting: 3}[s]
}
