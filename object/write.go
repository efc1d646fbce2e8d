package object

import (
	"context"
	"time"

	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/sse"
	"objstore/metadata"
	"objstore/shard"
)

// blobSpec says what a blob is part of.
type blobSpec struct {
	bucket  ident.ID
	key     string
	version ident.ID // or the upload's id, for a part
	part    uint16
	secret  *objectKey // encrypts the blob, unless nil
	salt    sse.Salt   // chosen by writeBlob
}

// written is a blob whose shards are durable by the rule of PROTOCOLS D, and that nothing refers to yet. Exactly one of
// committed, unknown and refused ends it.
type written struct {
	*attempt
	sealed Sealed
}

// writeBlob streams a body into shards. When it fails, what was written is cleaned up in the background.
func (e *Engine) writeBlob(ctx context.Context, spec blobSpec, body *Body) (*written, error) {
	in := e.newIntake(body)
	defer in.done()
	if !body.lazy && !body.Pulled {
		in.first()
	}
	if spec.secret != nil { // from here on, body is the ciphertext
		spec.salt = sse.NewSalt()
		in.encrypter = newEncrypter(spec.secret.Body(spec.salt, body.Length), body.Digests)
		body = &Body{Length: sse.StoredSize(body.Length), Seal: body.Seal}
	}
	a, err := e.newAttempt(ctx, spec, body.Length, in)
	if err != nil {
		return nil, err
	}
	a.in = in
	if slabCount(a.g) == a.width {
		return e.writeSingle(ctx, a, body)
	}
	sealed, err := a.writeStream(ctx, body)
	if err != nil {
		a.refused(err)
		return nil, err
	}
	return &written{a, sealed}, nil
}

// writeSingle writes a body of one slab, all of which is at hand: when a placement group gives no quorum, another is
// tried once.
func (e *Engine) writeSingle(ctx context.Context, a *attempt, body *Body) (*written, error) {
	sum, digests := splitDigests(body.Digests)
	s, err := a.fillSingle(ctx, sum)
	if err != nil {
		a.refused(err)
		return nil, err
	}
	defer s.release()
	a.startSingle(ctx, s, s.crcs)
	digestSingle(digests, s)
	sealed, err := seal(body.Seal)
	if err == nil {
		a.movable = true
		err = a.await(ctx)
		if err != nil && ctx.Err() == nil && (a.quorumLost() || a.next != nil) {
			if a, err = a.again(ctx, s, err); err != nil {
				return nil, err
			}
		} else if a.next != nil {
			a.next.drop()
		}
	}
	if err != nil {
		a.refused(err)
		return nil, err
	}
	return &written{a, sealed}, nil
}

// elsewhere returns a new attempt in the memory of a, or nil if its drives would not make a quorum either.
func (a *attempt) elsewhere() *attempt {
	a.lease.retain() // for b, as long as a still holds it
	b, err := a.e.place(a.spec, a.g, a.codec, a.lease, a.slots)
	if err != nil {
		a.lease.release()
		return nil
	}
	b.width = a.width
	sick := 0
	for i := range b.targets {
		if t := &b.targets[i]; !t.alive || t.stat.isSuspect(time.Now()) || t.stat.isFull(time.Now()) {
			sick++
		}
	}
	if b.g.N()-sick < b.g.WriteQuorum() {
		b.drop()
		return nil
	}
	return b
}

// again writes s to another placement group, under a new blob id and in the memory of the first attempt, which is
// cleaned up.
func (a *attempt) again(ctx context.Context, s *slab, cause error) (*attempt, error) {
	b := a.next
	if b == nil {
		if a.sawStale() {
			if _, err := a.e.sync(ctx); err != nil {
				a.refused(cause)
				return nil, cause
			}
		}
		b = a.elsewhere()
	}
	a.refused(cause)
	if b == nil {
		return nil, cause
	}
	b.startSingle(ctx, s, s.checksum(b.blob.ID))
	if err := b.await(ctx); err != nil {
		b.refused(err)
		return nil, err
	}
	return b, nil
}

// newAttempt admits a blob of this length, whose body comes through in, and chooses its place. One slab's memory is
// admitted; a streamed put takes more when there is more.
func (e *Engine) newAttempt(ctx context.Context, spec blobSpec, length int64, in *intake) (*attempt, error) {
	v := e.d.Cluster.View()
	if !v.Formed {
		return nil, oerr.Errorf("object.place", oerr.Unavailable, "the cluster is not formed yet (view %d)", v.Index)
	}
	g, err := erasure.NewGeometry(v.Profile, length)
	if err != nil {
		return nil, oerr.E("object.write", oerr.InvalidArgument, err)
	}
	codec, err := e.codecs.Get(g.Profile)
	if err != nil {
		return nil, oerr.E("object.write", oerr.Internal, err)
	}
	width := e.slabWidth(g, in)
	weight, _ := slabMemory(g, width)
	if weight > e.admit.put.bulk.size {
		return nil, oerr.Errorf("object.admit", oerr.Unavailable, "profile %s needs %d bytes of buffers for a put, this node has %d",
			g.Profile, weight, e.admit.put.bulk.size)
	}
	if e.cfg.MaxStreams > 0 && slabCount(g) > 1 {
		// Charging each stream an equal share of the gate limits their number, under the same rules for slow clients.
		weight = max(weight, e.admit.put.bulk.size/int64(e.cfg.MaxStreams))
	}
	lease, err := e.admitPut(ctx, weight, in)
	if err != nil {
		return nil, err
	}
	a, err := e.place(spec, g, codec, lease, slabSlots(g, width))
	if err != nil {
		lease.release()
		return nil, err
	}
	in.lease, a.width = lease, width
	return a, nil
}

// place chooses id and placement group of a blob by the newest view. The attempt owns one reference of lease if there is
// no error.
//
// The caller has found the bucket in an earlier view. The blob's map is therefore at least as new as its bucket, and a
// move need not scan buckets that were created after it started.
func (e *Engine) place(spec blobSpec, g erasure.Geometry, codec *erasure.Codec, l *lease, slots int) (*attempt, error) {
	v := e.d.Cluster.View()
	if v.Profile != g.Profile { // the default changed after the put began; the old profile keeps its placement groups
		old := *v
		old.Profile = g.Profile
		v = &old
	}
	id := e.d.NewID()
	pg, err := e.choosePG(v, id)
	if err != nil {
		return nil, err
	}
	ts, err := e.targets(v, pg.ID, id, g.N())
	if err != nil {
		return nil, err
	}
	a := &attempt{e: e, spec: spec, g: g, codec: codec, targets: ts, lease: l, slots: slots, width: 1}
	a.blob = metadata.Blob{ID: id, PG: pg.ID, Epoch: v.Epoch, K: g.K, M: g.M, CellSize: uint32(g.CellSize), Size: g.BodyLen,
		WriterNode: e.cfg.Node, WriterStart: e.cfg.StartID, WriterPut: e.put.Add(1)}
	a.results = make(chan outcome, g.N())
	a.errs = make([]error, g.N())
	e.flight.add(a.blob.WriterPut, id)
	return a, nil
}

// shardSpec is what shard i's header records.
func (a *attempt) shardSpec(i int) shard.Spec {
	return shard.Spec{
		Ref: a.targets[i].ref, K: a.g.K, M: a.g.M, CellSize: uint32(a.g.CellSize), Length: uint64(a.g.ShardLen()), BodyLen: uint64(a.g.BodyLen),
		Bucket: a.spec.bucket, Key: a.spec.key, Version: a.spec.version, Part: a.spec.part,
		Writer: shard.WriterID{Node: a.blob.WriterNode, StartID: a.blob.WriterStart, Put: a.blob.WriterPut}, Attempt: 1,
	}
}
