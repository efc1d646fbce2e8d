package blobtest

import (
	"maps"
	"time"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/object/objecttest"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// Dial replaces the way to the drives. No call may be running.
func (h *Harness) Dial(d shard.Dialer) { h.Drives.Dialer = d }

// Blob returns the blob of a single-part object, as the group has it now.
func (h *Harness) Blob(key string) *metadata.Blob {
	h.T.Helper()
	o := h.Open(key)
	defer o.Close()
	return o.Parts[0].Blob
}

// Ref names one shard of a blob.
func (h *Harness) Ref(b *metadata.Blob, i int) shard.Ref {
	v := h.Source.View()
	d := v.PGs[b.PG].Drives[i]
	return shard.Ref{Drive: d, Incarnation: v.Drives[d].Incarnation, Epoch: v.Epoch, Blob: b.ID, Index: uint8(i)}
}

// Mem returns the node that has the slot of a blob's shard i.
func (h *Harness) Mem(b *metadata.Blob, i int) *shardtest.Mem {
	return h.Nodes.Node(h.Source.View().Drives[h.Ref(b, i).Drive].Node)
}

// RepairRows is the number of repair rows.
func (h *Harness) RepairRows() int64 {
	ans, err := h.Router.GroupQuery(h.T.Context(), 1, &metadata.Query{Op: metadata.QueryRepairCount})
	if err != nil {
		h.T.Fatal(err)
	}
	return ans.Pending
}

// StoredBody returns a blob's body as the data shards have it.
func (h *Harness) StoredBody(b *metadata.Blob) (body []byte) {
	g, err := erasure.StoredGeometry(erasure.Profile{K: b.K, M: b.M}, b.Size, b.CellSize)
	h.Must(err)
	shards := make([][]byte, b.K)
	for i := range shards {
		shards[i], _ = h.Mem(b, i).Data(h.Ref(b, i))
	}
	for p := range g.Plan(0, b.Size) {
		body = append(body, shards[p.Shard][p.ShardOff:][:p.Len]...)
	}
	return body
}

// Forge replaces a shard with other bytes and matching CRCs.
func (h *Harness) Forge(b *metadata.Blob, i int, data []byte) {
	mem, ref := h.Mem(b, i), h.Ref(b, i)
	mem.Drop(ref)
	w, err := mem.Create(h.T.Context(), shard.Spec{Ref: ref, K: b.K, M: b.M, CellSize: b.CellSize, Length: uint64(len(data)), BodyLen: uint64(b.Size)})
	h.Must(err)
	h.Must(w.Append(h.T.Context(), nil, data, shard.AppendCRCs(nil, b.ID, uint8(i), 0, data)))
	_, err = w.Commit(h.T.Context())
	h.Must(err)
}

// ReplaceDrives formats drives again, gives group 0's next view the new incarnations, and has the span refuse what is older.
func (h *Harness) ReplaceDrives(epoch uint64, drives ...ident.Drive) {
	h.T.Helper()
	v := NewEpoch(h.Source.View(), epoch)
	v.Drives = maps.Clone(v.Drives)
	for _, d := range drives {
		next := *v.Drives[d]
		next.Incarnation++
		v.Drives[d] = &next
		h.Nodes.Node(next.Node).Format(d)
	}
	h.Source.SetNext(v)
	if _, err := h.Router.Command(h.T.Context(), Bucket, &metadata.Command{Op: metadata.OpSetMinEpoch, MinEpoch: epoch}); err != nil {
		h.T.Error(err)
	}
}

// OppositeDrive returns the drive opposite d, in a harness with twice the drives that p needs. The two share no placement group.
func OppositeDrive(d ident.Drive, p erasure.Profile) ident.Drive {
	return ident.Drive((int(d)-1+p.N())%(2*p.N()) + 1)
}

// NewEpoch returns a copy of a map at another epoch.
func NewEpoch(old *cluster.View, epoch uint64) *cluster.View {
	v := *old
	v.Epoch, v.Index = epoch, v.Index+1
	return &v
}

// MoveSlot returns a map in which a slot of the blob has moved to its OppositeDrive.
func MoveSlot(v *cluster.View, b *metadata.Blob, slot int) *cluster.View {
	return objecttest.Finished(objecttest.Moved(v, b.PG, slot, OppositeDrive(v.PGs[b.PG].Drives[slot], v.Profile)), b.PG, slot)
}

// ExpectShards checks that a blob's shards are on their slots' drives, except the missing ones, and nowhere else.
func (h *Harness) ExpectShards(key string, missing uint32) {
	h.T.Helper()
	<-time.After(time.Minute)
	b, n := h.Blob(key), 0
	for i := range b.Digests {
		data, _ := h.Mem(b, i).Data(h.Ref(b, i))
		if (data == nil) != (missing>>i&1 == 1) {
			h.T.Errorf("shard %d has %d bytes on its drive, expected missing shards %#x", i, len(data), missing)
		}
		n += min(len(data), 1)
	}
	if b.Missing != missing || h.Nodes.Shards() != n {
		h.T.Errorf("missing %#x with %d shards on all drives, expected %#x and %d", b.Missing, h.Nodes.Shards(), missing, n)
	}
}
