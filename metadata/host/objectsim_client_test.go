package host_test

import (
	"bytes"
	"fmt"
	"slices"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// target is a bucket's span as a gateway's view has it.
type target struct {
	id  ident.ID
	gen uint64
}

func (b *target) key(k string) objectKey { return objectKey{b.id, k} }

// made is what a put or a complete wrote: whoever reads its ETag must get all of it.
type made struct {
	size    int64
	headers []metadata.Pair
	body    []byte
	blobs   []ident.ID

	encryption metadata.Encryption
	salts      []sse.Salt // of the blobs
}

// encryptionOf makes half of the versions and uploads encrypted. Their rows then have a salt and a
// key ID, each blob has a salt, and bodies are longer than the objects. The mode is SSE-C, which
// needs no bucket key. The metadata machine accepts it whatever the format level of group 0.
// Nothing is drawn from the generator, so each seed keeps its schedule.
func encryptionOf(id ident.ID) metadata.Encryption {
	if id[0]%2 == 0 {
		return metadata.Encryption{}
	}
	return metadata.Encryption{Mode: metadata.SSEC, Salt: sse.Salt(id), KeyID: id}
}

func (l *objects) etag() string {
	l.ids++
	return fmt.Sprintf("%032x", l.ids)
}

// condition draws a precondition; a put may need the key to be absent.
func (l *objects) condition(k objectKey, kind opKind) (opKind, string, metadata.Precondition) {
	switch n := l.rng.IntN(100); {
	case n < 25 && kind == opPut:
		return opPutIfAbsent, "", metadata.Precondition{IfNoneMatchAny: true}
	case n < 45:
		cond := l.hist.last[k]
		if cond == "" || l.chance(10) {
			cond = "none"
		}
		if kind == opPut {
			kind = opPutIfMatch
		} else {
			kind = opDeleteIfMatch
		}
		return kind, cond, metadata.Precondition{IfMatch: []string{cond}}
	}
	return kind, "", metadata.Precondition{}
}

// settle ends a client's write by apply's answer.
func (l *objects) settle(op *operation, res *metadata.Result, err error) {
	switch {
	case err != nil && oerr.Is(err, oerr.OutcomeUnknown):
		l.unknown(op)
	case err != nil:
		l.hist.refuse(op)
	case res.Code == 0:
		l.hist.end(op, 200, l.now())
	case kindOf(res.Code) == oerr.PreconditionFailed:
		l.did[didConflict]++
		l.hist.end(op, 412, l.now())
	case kindOf(res.Code) == oerr.NoSuchKey:
		l.hist.end(op, 404, l.now())
	case kindOf(res.Code) == oerr.OutcomeUnknown:
		l.unknown(op)
	default:
		if kindOf(res.Code) == oerr.StaleEpoch {
			l.did[didStale]++
		}
		l.hist.refuse(op)
	}
}

func (l *objects) unknown(op *operation) { l.hist.end(op, 0, 0) }

func (l *objects) beginDelete(gw *gateway, b *target, key string) {
	kind, cond, pre := l.condition(b.key(key), opDelete)
	op := l.hist.begin(&operation{kind: kind, key: b.key(key), cond: cond, node: gw.id, call: l.now()})
	l.sendDelete(gw, b, op, pre)
}

func (l *objects) sendDelete(gw *gateway, b *target, op *operation, pre metadata.Precondition) {
	l.command(gw, op, &metadata.Command{Op: metadata.OpDelete, Bucket: b.id, Generation: b.gen, Epoch: gw.view.Epoch, Key: op.key.key, Precondition: pre},
		func(res *metadata.Result, err error) {
			l.did[didDelete]++
			l.settle(op, res, err)
		})
}

func (l *objects) beginGet(gw *gateway, b *target, key string) {
	call := l.now()
	l.ask(gw, &metadata.Query{Op: metadata.QueryGet, Bucket: b.id, Generation: b.gen, Key: key, WithBody: true}, func(a *metadata.Answer, err error) {
		switch {
		case err == nil && a.Version.DeleteMarker:
			l.hist.saw(b.key(key), "", call, l.now())
		case err == nil:
			l.did[didGet]++
			l.whole(a)
			l.hist.saw(b.key(key), a.Version.ETag, call, l.now())
		case oerr.Is(err, oerr.NoSuchKey), oerr.Is(err, oerr.NoSuchBucket):
			l.hist.saw(b.key(key), "", call, l.now())
		}
	})
}

// whole checks that all of a version comes from one put.
func (l *objects) whole(a *metadata.Answer) {
	v := a.Version
	m := l.hist.made[v.ETag]
	var blobs []ident.ID
	var salts []sse.Salt
	for i := range v.Parts {
		if v.Parts[i].Blob != nil {
			blobs, salts = append(blobs, l.seen.original(v.Parts[i].Blob.ID)), append(salts, v.Parts[i].Salt)
		}
	}
	if m == nil || m.size != v.Size || !slices.Equal(m.headers, v.Headers) || !bytes.Equal(m.body, a.Body) || !slices.Equal(m.blobs, blobs) {
		l.w.Failf("invariant 4: key %q has etag %s, size %d, headers %v, blobs %v; its put wrote %+v", v.Key, v.ETag, v.Size, v.Headers, blobs, m)
		return
	}
	if v.Encryption != m.encryption || !slices.Equal(salts, m.salts) {
		l.w.Failf("invariant 4: key %q has encryption %+v and part salts %x; its put wrote %+v", v.Key, v.Encryption, salts, m)
	}
	if v.Encryption.Encrypted() {
		l.did[didGetEncrypted]++
	}
}

func (l *objects) beginList(gw *gateway, b *target) { l.page(gw, b, "") }

// page lists two keys after the given one. Each key of its window was read by it.
func (l *objects) page(gw *gateway, b *target, after string) {
	prefix, call := fmt.Sprintf("%02d-", l.round), l.now()
	q := &metadata.Query{Op: metadata.QueryList, Bucket: b.id, Generation: b.gen, Prefix: prefix, After: after, Max: 2}
	l.ask(gw, q, func(a *metadata.Answer, err error) {
		if err != nil && !oerr.Is(err, oerr.NoSuchBucket) {
			return
		}
		if err != nil {
			a = &metadata.Answer{}
		}
		l.did[didPage]++
		there, last := map[string]string{}, after
		for _, e := range a.Entries {
			if e.Key <= last || e.Key[:len(prefix)] != prefix || a.Truncated && e.Key > a.Next {
				l.w.Failf("invariant 3: page after %q up to %q has %q after %q", after, a.Next, e.Key, last)
			}
			last, there[e.Key] = e.Key, e.ETag
		}
		ret := l.now()
		for i := range simKeys {
			k := fmt.Sprintf("%sk%d", prefix, i)
			if k > after && (!a.Truncated || k <= a.Next) {
				l.hist.saw(b.key(k), there[k], call, ret)
			}
		}
		if a.Truncated && gw.view != nil {
			l.page(gw, b, a.Next)
		}
	})
}

type streamState uint8

const (
	streamOpen streamState = iota
	streamAcked
	streamFailed
)

// put is a blob being written, until its commit is proposed.
type put struct {
	l       *objects
	gw      *gateway
	b       *target
	key     string
	blob    metadata.Blob
	size    int64    // of the plaintext
	salt    sse.Salt // zero unless the blob is encrypted
	disks   []*disk
	incs    []ident.Incarnation // of disks
	streams []streamState
	whole   bool         // it needs all shards, not only a quorum
	stalled bool         // only a forced step continues it
	commit  func(p *put) // proposes
	refused func()       // it failed before it was proposed
}

func (l *objects) beginPut(gw *gateway, b *target, key string) {
	k := b.key(key)
	kind, cond, pre := l.condition(k, opPut)
	op := &operation{kind: kind, key: k, cond: cond, etag: l.etag(), node: gw.id, call: l.now()}
	l.sendPut(gw, b, op, pre)
}

func (l *objects) sendPut(gw *gateway, b *target, op *operation, pre metadata.Precondition) {
	key := op.key.key
	v := &metadata.Version{ID: l.id(), ETag: op.etag, Headers: []metadata.Pair{{Name: "x-amz-meta-n", Value: op.etag}}}
	v.Encryption = encryptionOf(v.ID)
	m := &made{headers: v.Headers, encryption: v.Encryption}
	cmd := &metadata.Command{Op: metadata.OpPut, Bucket: b.id, Generation: b.gen, Epoch: gw.view.Epoch, Key: key, Version: v, Precondition: pre}
	if l.chance(30) {
		v.Size = int64(len(op.etag))
		cmd.Body = make([]byte, v.Encryption.StoredSize(v.Size))
		copy(cmd.Body, op.etag)
		m.size, m.body = v.Size, cmd.Body
		l.hist.write(op, m)
		l.command(gw, op, cmd, func(res *metadata.Result, err error) {
			l.did[didInline]++
			l.settle(op, res, err)
		})
		return
	}
	var p *put
	if op.attemptOf == nil {
		p = l.newPut(gw, b, key, &v.Encryption)
	} else if pg := l.choosePG(gw, v.ID); pg != nil { // all attempts have one size, whether inline or not
		p = l.openStreams(gw, b, key, &v.Encryption, l.id(), pg, int64(len(op.etag)))
	}
	if p == nil {
		return
	}
	v.Size = p.size
	m.size, m.blobs, m.salts = v.Size, []ident.ID{p.blob.ID}, []sse.Salt{p.salt}
	l.hist.write(op, m)
	p.refused = func() { l.hist.refuse(op) }
	p.commit = func(p *put) {
		v.Parts = []metadata.Part{{Size: v.Size, Salt: p.salt, Blob: &p.blob}}
		p.propose(op, cmd, func(res *metadata.Result, err error) {
			l.did[didPut]++
			l.settle(op, res, err)
		})
	}
}

// choosePG returns the placement group for a new blob; nil when there is no place.
func (l *objects) choosePG(gw *gateway, id ident.ID) *cluster.PG {
	v := gw.view
	pg, err := v.ChoosePG(id, func(pg *cluster.PG) int {
		sick := 0
		for i := range pg.Drives {
			if d, current := l.diskOf(v, pg.ID, uint8(i)); !current || !l.reach(gw.id, d) {
				sick++
			}
		}
		return sick
	})
	if err != nil {
		l.w.Failf("choose: %v", err)
	}
	return pg
}

// newPut begins a blob of a random size; nil when there is no place.
func (l *objects) newPut(gw *gateway, b *target, key string, enc *metadata.Encryption) *put {
	id := l.id()
	pg := l.choosePG(gw, id)
	if pg == nil {
		return nil
	}
	p := l.openStreams(gw, b, key, enc, id, pg, int64(1+l.rng.IntN(1<<20)))
	if p != nil && l.moves != nil && l.moves.reencode {
		p.stalled = l.chance(40)
	}
	return p
}

// openStreams opens a stream to each drive of a placement group.
func (l *objects) openStreams(gw *gateway, b *target, key string, enc *metadata.Encryption, id ident.ID, pg *cluster.PG, size int64) *put {
	v := gw.view
	geo, err := erasure.NewGeometry(pg.Profile, enc.StoredSize(size))
	if err != nil {
		l.w.Failf("geometry: %v", err)
		return nil
	}
	gw.puts++
	p := &put{l: l, gw: gw, b: b, key: key, size: size, streams: make([]streamState, geo.N()), disks: make([]*disk, geo.N())}
	if enc.Encrypted() {
		p.salt = sse.Salt(id)
	}
	p.blob = metadata.Blob{ID: id, PG: pg.ID, Epoch: v.Epoch, K: geo.K, M: geo.M, CellSize: uint32(geo.CellSize), Size: enc.StoredSize(size),
		WriterNode: gw.id, WriterStart: gw.start, WriterPut: gw.puts}
	gw.inflight[id] = true
	for i := range p.streams {
		at := shardAt{id, uint8(i)}
		p.blob.Digests = append(p.blob.Digests, digestOf(at))
		d, current := l.diskOf(v, pg.ID, at.index)
		p.disks[i], p.incs = d, append(p.incs, d.inc)
		if !current || !l.reach(gw.id, d) {
			p.streams[i] = streamFailed
			continue
		}
		d.shards[at] = &simShard{digest: digestOf(at), bucket: b.id, key: key, node: gw.id, start: gw.start, stray: l.stray(d, pg.ID, at.index)}
	}
	l.puts = append(l.puts, p)
	return p
}

func (p *put) at(i int) shardAt { return shardAt{p.blob.ID, uint8(i)} }

// step lets shards become durable or fail, and proposes the commit when PROTOCOLS D allows it.
func (p *put) step(force bool) {
	if p.stalled && !force {
		return
	}
	l := p.l
	acked, open := 0, 0
	for i, s := range p.streams {
		if s == streamOpen {
			switch {
			case p.disks[i].shards[p.at(i)] == nil:
				s = streamFailed
			case !l.reach(p.gw.id, p.disks[i]):
				if force || l.chance(30) { // its connection is gone, and so is the stream
					s = streamFailed
					l.cancelStream(p, i)
				}
			case force || l.chance(40):
				if s = streamFailed; p.disks[i].seal(p.at(i)) {
					s = streamAcked
				}
			}
			p.streams[i] = s
		}
		switch s {
		case streamOpen:
			open++
		case streamAcked:
			acked++
		}
	}
	quorum := erasure.Profile{K: p.blob.K, M: p.blob.M}.WriteQuorum()
	if p.whole {
		quorum = len(p.streams)
	}
	switch {
	case acked+open < quorum:
		l.dropPut(p)
		l.did[didNoQuorum]++
		p.refused()
		p.refuse()
	case acked < quorum || open > 0 && !force && !l.chance(30):
	default:
		l.dropPut(p)
		for i, s := range p.streams {
			if s != streamAcked {
				p.blob.Missing |= 1 << i
			}
		}
		if p.blob.Missing != 0 {
			l.did[didEarlyAck]++
		}
		p.commit(p)
	}
}

func (l *objects) dropPut(p *put) {
	l.puts = slices.DeleteFunc(l.puts, func(x *put) bool { return x == p })
}

// propose sends the commit and ends the put by its outcome.
func (p *put) propose(op *operation, cmd *metadata.Command, done func(*metadata.Result, error)) {
	l := p.l
	end := func(res *metadata.Result, err error) {
		delete(p.gw.inflight, p.blob.ID)
		done(res, err)
		switch {
		case err == nil && res.Code == 0 && !res.Repeated:
			p.leave(true)
		case oerr.Is(err, oerr.OutcomeUnknown) || err == nil && kindOf(res.Code) == oerr.OutcomeUnknown:
			p.leave(false)
		default:
			p.refuse()
		}
	}
	l.command(p.gw, op, cmd, func(res *metadata.Result, err error) {
		if l.moves == nil || err != nil || res.Code == 0 || kindOf(res.Code) != oerr.StaleEpoch {
			end(res, err)
			return
		}
		p.rebase(func(ok bool) {
			if !ok {
				end(res, nil)
				return
			}
			again := *cmd
			again.Epoch = p.blob.Epoch
			p.propose(op, &again, done)
		})
	})
	l.calls[len(l.calls)-1].put = p
}

// leave lets the shards that are still open land late.
func (p *put) leave(announce bool) {
	for i, s := range p.streams {
		if s == streamOpen {
			p.l.late = append(p.l.late, &lateShard{p, i, announce})
		}
	}
}

// refuse has the blob's commit refused for ever, and only then removes its shards.
func (p *put) refuse() {
	l := p.l
	delete(p.gw.inflight, p.blob.ID)
	for i, s := range p.streams {
		if s == streamOpen {
			l.cancelStream(p, i)
		}
	}
	cmd := &metadata.Command{Op: metadata.OpAbandon, Bucket: p.b.id, Generation: p.b.gen, Key: p.key, Blobs: []ident.ID{p.blob.ID}}
	if l.chance(50) {
		x := p.blob
		x.Missing = 0
		cmd.Abandoned = []metadata.Blob{x}
	}
	l.command(p.gw, nil, cmd, func(res *metadata.Result, err error) {
		if err != nil || res.Code != 0 {
			return // its shards are orphans
		}
		l.did[didAbandon]++
		if res.Live[0] {
			l.w.Failf("invariant 6: blob %s is referred to, though its commit was refused", p.blob.ID)
			return
		}
		for i, d := range p.disks {
			if l.reach(p.gw.id, d) {
				delete(d.shards, p.at(i))
			}
		}
	})
}

// die ends the streams of a process that is gone.
func (p *put) die() {
	for i, s := range p.streams {
		if s == streamOpen {
			p.l.cancelStream(p, i)
		}
	}
}

// cancelStream ends an open stream: what had been asked to be sealed may be there.
func (l *objects) cancelStream(p *put, i int) {
	d, at := p.disks[i], p.at(i)
	if s := d.shards[at]; s == nil || s.durable {
		return
	}
	if d.away || l.chance(50) {
		delete(d.shards, at)
		return
	}
	d.seal(at)
}

// lateShard is a stream that was open when its blob was committed.
type lateShard struct {
	p        *put
	index    int
	announce bool
}

func (l *objects) landOne() {
	if len(l.late) == 0 {
		return
	}
	n := l.rng.IntN(len(l.late))
	s := l.late[n]
	l.late = slices.Delete(l.late, n, n+1)
	p, d, at := s.p, s.p.disks[s.index], s.p.at(s.index)
	if !l.reach(p.gw.id, d) || l.chance(25) {
		l.cancelStream(p, s.index)
		return
	}
	if !d.seal(at) {
		return
	}
	l.did[didLate]++
	if s.announce {
		l.land(p.gw, p.b, p.key, p.blob.PG, d, at)
	}
}

// land announces a shard that is durable now. With moves, the map may change before it does.
func (l *objects) land(gw *gateway, b *target, key string, pg ident.PG, d *disk, at shardAt) {
	landing := metadata.Landing{Key: key, Blob: at.blob, Index: at.index, Drive: d.id, Incarnation: d.inc, Digest: digestOf(at)}
	if l.moves == nil {
		l.announce(gw, b, pg, landing)
	} else {
		l.tasks = append(l.tasks, gw.unlessCrashed(func() { l.announce(gw, b, pg, landing) }))
	}
}

// announce proposes a landing if the gateway's map vouches for the drive.
func (l *objects) announce(gw *gateway, b *target, pg ident.PG, x metadata.Landing) {
	if gw.view == nil || !gw.view.Current(x.Drive, x.Incarnation) {
		return
	}
	if !gw.view.Placed(pg, x.Index, x.Drive, x.Incarnation) && !l.lacks(guardLanding) {
		l.count(landingDropped)
		return
	}
	l.command(gw, nil, &metadata.Command{Op: metadata.OpLanded, Bucket: b.id, Generation: b.gen, Epoch: gw.view.Epoch, Key: x.Key,
		Landings: []metadata.Landing{x}}, func(res *metadata.Result, err error) {
		if err == nil && res.Code == 0 {
			l.did[didLanded]++
		}
	})
}
