package host_test

import (
	"maps"
	"slices"

	"objstore/internal/ident"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// maxUploads is how many open uploads clients remember.
const maxUploads = 6

// upload is a multipart upload as its client knows it.
type upload struct {
	id    ident.ID
	b     *target
	key   string
	enc   metadata.Encryption
	parts map[uint16]*part
}

// part is a part that was acknowledged.
type part struct {
	etag string
	blob ident.ID
	size int64
	salt sse.Salt
}

func (l *objects) beginUploadStep(gw *gateway, b *target, key string) {
	u, ok := pick(l, l.uploads)
	switch n := l.rng.IntN(100); {
	case !ok || n < 15:
		l.createUpload(gw, b, key)
	case n < 70:
		l.putPart(gw, u)
	case n < 92:
		l.complete(gw, u)
	default:
		l.command(gw, nil, &metadata.Command{Op: metadata.OpAbortUpload, Bucket: u.b.id, Generation: u.b.gen, Key: u.key, UploadID: u.id},
			func(res *metadata.Result, err error) {
				if err == nil && res.Code == 0 {
					l.did[didAbort]++
				}
			})
		l.forget(u)
	}
}

func (l *objects) forget(u *upload) {
	l.uploads = slices.DeleteFunc(l.uploads, func(x *upload) bool { return x == u })
}

func (l *objects) createUpload(gw *gateway, b *target, key string) {
	u := &upload{id: l.id(), b: b, key: key, parts: map[uint16]*part{}}
	u.enc = encryptionOf(u.id)
	row := &metadata.Upload{ID: u.id, Encryption: u.enc}
	l.command(gw, nil, &metadata.Command{Op: metadata.OpCreateUpload, Bucket: b.id, Generation: b.gen, Key: key, Upload: row},
		func(res *metadata.Result, err error) {
			if err != nil || res.Code != 0 {
				return
			}
			if len(l.uploads) == maxUploads {
				l.uploads = l.uploads[1:] // its client is gone
			}
			l.uploads = append(l.uploads, u)
		})
}

func (l *objects) putPart(gw *gateway, u *upload) {
	p := l.newPut(gw, u.b, u.key, &u.enc)
	if p == nil {
		return
	}
	number := uint16(1 + l.rng.IntN(3))
	x := &part{etag: l.etag(), blob: p.blob.ID, size: p.size, salt: p.salt}
	p.refused = func() {}
	p.commit = func(p *put) {
		p.propose(nil, &metadata.Command{Op: metadata.OpPutPart, Bucket: u.b.id, Generation: u.b.gen, Epoch: p.blob.Epoch, Key: u.key, UploadID: u.id,
			Part: &metadata.Part{Number: number, Size: x.size, ETag: x.etag, Salt: x.salt, Blob: &p.blob}}, func(res *metadata.Result, err error) {
			if err == nil && res.Code == 0 {
				l.did[didPart]++
				u.parts[number] = x
			}
		})
	}
}

// complete completes an upload of the parts its client knows, and again when it does not learn the outcome.
func (l *objects) complete(gw *gateway, u *upload) {
	if len(u.parts) == 0 {
		return
	}
	k := u.b.key(u.key)
	kind, cond, pre := l.condition(k, opPut)
	op := &operation{kind: kind, key: k, cond: cond, etag: l.etag(), node: gw.id, call: l.now()}
	cmd := metadata.Command{Op: metadata.OpCompleteUpload, Bucket: u.b.id, Generation: u.b.gen, Key: u.key, UploadID: u.id, ETag: op.etag, Precondition: pre}
	m := &made{encryption: u.enc}
	for _, n := range slices.Sorted(maps.Keys(u.parts)) {
		if len(m.blobs) > 0 && l.chance(15) {
			continue
		}
		x := u.parts[n]
		cmd.Complete = append(cmd.Complete, metadata.CompletePart{Number: n, ETag: x.etag})
		m.blobs, m.salts = append(m.blobs, x.blob), append(m.salts, x.salt)
		m.size += x.size
	}
	l.hist.write(op, m)
	l.forget(u)
	l.sendComplete(gw, op, cmd, ident.ID{})
}

// sendComplete sends a Complete with a request id and a version id of its own. first is the version that an earlier one
// was answered with, zero when none was.
func (l *objects) sendComplete(gw *gateway, op *operation, cmd metadata.Command, first ident.ID) {
	v := &metadata.Version{ID: l.id()}
	cmd.Version = v
	again := func(first ident.ID) {
		start := gw.start
		l.tasks = append(l.tasks, func() {
			if gw.start == start {
				l.did[didRecomplete]++
				l.sendComplete(gw, op, cmd, first)
			}
		})
	}
	l.command(gw, op, &cmd, func(res *metadata.Result, err error) {
		switch {
		case !first.IsZero(): // the client knows the outcome already
			if err == nil && (res.Code == 0 && (res.Version != first || res.ETag != op.etag) || res.Code != 0 && kindOf(res.Code) == oerr.NoSuchUpload) {
				l.w.Failf("invariant 6: a repeated complete of %q was answered code %d, version %s; the first made version %s", cmd.Key, res.Code, res.Version, first)
			}
		case err == nil && res.Code == 0:
			l.did[didComplete]++
			if res.ETag != op.etag {
				l.w.Failf("invariant 4: complete of %q answered etag %s, expected %s", cmd.Key, res.ETag, op.etag)
			}
			l.hist.end(op, 200, l.now())
			if l.chance(30) {
				again(res.Version)
			}
		case oerr.Is(err, oerr.OutcomeUnknown):
			op.doubtful = true
			if l.chance(60) {
				again(ident.ID{})
				return
			}
			l.unknown(op)
		case op.doubtful: // this try was refused, an earlier one is still unknown
			l.unknown(op)
		default:
			l.settle(op, res, err)
		}
	})
}
