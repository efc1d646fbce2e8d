package metadata

import (
	"encoding/binary"
	"reflect"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata/host/hosttest"
)

// successorOf returns a complete 2+1 blob that may replace old.
func successorOf(old *Blob, pg ident.PG, attempt byte) *Blob {
	next := *old
	next.ID, next.PG = SuccessorID(old.ID, pg, ident.ID{15: attempt}), pg
	next.K = 2
	next.M = 1
	next.Missing = 0
	next.Digests = []uint64{7, 8, 9}
	return &next
}

func replacement(old, next *Blob) *Command {
	return &Command{Op: OpReplaceBlob, Key: "k", Epoch: next.Epoch, OldBlob: old.ID, NewBlob: next}
}

func (w *world) replaceOp(b ident.ID) Command {
	old, next := w.heldBlob(b), *w.blob(b)
	w.ids++
	var unique ident.ID
	binary.BigEndian.PutUint32(unique[successorPGEnd:], uint32(w.ids))
	next.ID = SuccessorID(old.ID, next.PG, unique)
	if w.chance(95) {
		next.Size = old.Size
	}
	w.blobs, w.homes[next.ID] = append(w.blobs, next), b
	return Command{Op: OpReplaceBlob, Key: w.keyOf(b, old.ID), OldBlob: old.ID, NewBlob: &next}
}

func (s *modelSpan) replaceBlob(c *Command) Result {
	h, ok := s.holders()[c.OldBlob]
	if !ok || h.key != c.Key {
		return fail(oerr.NoSuchKey)
	}
	if r, no := s.refuses(c, c.NewBlob); no {
		return r
	}
	if c.NewBlob.Size != h.part.Blob.Size {
		return fail(oerr.InvalidArgument)
	}
	s.discard(h.part.Blob, c.Key, c.Now)
	h.part.Blob = new(*c.NewBlob)
	s.note(h.part.Blob, c.Now)
	return Result{}
}

func TestASuccessorsIDHasItsLineageAndPlacementGroup(t *testing.T) {
	old := ident.ID([]byte("0123456789abcdef"))
	id := SuccessorID(old, 0xfffe, ident.ID([]byte("............WXYZ")))
	if string(id[:]) != "0123456789\xff\xfeWXYZ" || SuccessorPG(id) != 0xfffe || Lineage(id) != Lineage(old) {
		t.Errorf("got %q", id[:])
	}
}

func TestOnlyALiveSuccessorReplacesABlob(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	old := g.blob(0)
	g.must(g.big("k", old))
	for _, spoil := range []func(*Blob){
		func(x *Blob) { x.ID[lineageBytes-1]++ },
		func(x *Blob) { x.PG++ },
		func(x *Blob) { x.Size++ },
		func(x *Blob) { x.Missing = 3 },
	} {
		next := successorOf(old, 9, 1)
		spoil(next)
		g.refused(oerr.InvalidArgument, replacement(old, next))
	}
	abandoned, next := successorOf(old, 9, 1), successorOf(old, 9, 2)
	g.must(&Command{Op: OpAbandon, Key: "k", Blobs: []ident.ID{abandoned.ID}})
	g.refused(oerr.Abandoned, replacement(old, abandoned))
	retried := replacement(old, next)
	g.must(retried)
	g.must(retried)
	g.refused(oerr.NoSuchKey, replacement(old, successorOf(old, 9, 3)))
	g.refused(oerr.Exists, replacement(next, next))
}

func TestReplacingBlobsChangesNothingElseOfALockedNoncurrentVersion(t *testing.T) {
	for _, parts := range []int{1, chunkParts + 8} {
		g := newGroup(t, hosttest.NewRows())
		g.must(g.configure(SetVersioning, BucketSettings{Versioning: VersioningEnabled}))
		g.must(g.configure(SetLock, sampleSettings))
		g.finishIndex(bucketA)
		res := g.must(g.uploadParts("k", Upload{ID: testID('U', 1), Tags: sampleTags, Lock: sampleLock}, parts))
		g.must(g.inline("k", "newer"))
		get := &Query{Op: QueryGetVersion, Key: "k", Target: VersionID{Seq: res.Seq, ID: res.Version}}
		list := &Query{Op: QueryVersions, Max: 9}
		want := g.ask(get).Version
		listed := g.ask(list)
		usage := g.usage()
		for i, p := range want.Parts {
			want.Parts[i].Blob = successorOf(p.Blob, 9, byte(i))
			c := replacement(p.Blob, want.Parts[i].Blob)
			c.Now = 5000
			g.must(c)
		}
		if got := g.ask(get).Version; !reflect.DeepEqual(got, want) || len(got.Parts) != parts {
			t.Errorf("got %+v, want %+v", got, want)
		}
		if !reflect.DeepEqual(g.ask(list), listed) || g.usage() != usage {
			t.Errorf("with %d parts, the listing or the usage changed", parts)
		}
		checkIndex(t, g.store)
	}
}
