package object_test

import (
	"bytes"
	"errors"
	"fmt"
	"hash"
	"slices"
	"testing"
	"testing/synctest"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/shard/shardtest"
)

func TestPartsAreStitchedIntoOneBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 1)
		id := h.CreateUpload("key")
		bodies := [][]byte{blobtest.RandomBody(1, 5<<20), blobtest.RandomBody(2, 9<<20+1), blobtest.RandomBody(3, 100)}
		h.PutPart("key", id, 2, blobtest.RandomBody(9, 2<<20)) // replaced below
		unlisted := h.PutPart("key", id, 7, blobtest.RandomBody(8, 1<<20))
		var parts []metadata.CompletePart
		var whole []byte
		for i, b := range bodies {
			parts = append(parts, h.PutPart("key", id, i+1, b))
			whole = append(whole, b...)
		}
		h.ExpectNoKey("key")
		page, err := h.Engine.ListParts(t.Context(), blobtest.Bucket, "key", id, 1, 2)
		if err != nil || len(page.Parts) != 2 || page.Parts[0].Number != 2 || !page.Truncated || page.Next != 3 || page.Upload.ID != id {
			t.Fatalf("parts after 1: %+v, %v", page, err)
		}
		v, err := h.Engine.Complete(t.Context(), blobtest.CompleteOf("key", id, parts...))
		if err != nil {
			t.Fatal(err)
		}
		o := h.Open("key")
		if v.Size != int64(len(whole)) || o.Size != v.Size || o.ID != v.ID || o.ETag != v.ETag || !o.Multipart() || len(o.Parts) != 3 || o.Headers[0].Value != "x/y" {
			t.Fatalf("completed %+v, opened %+v", v, o.Version)
		}
		h.Expect("key", whole)
		for _, r := range [][2]int{{5<<20 - 10, 20}, {14<<20 - 5, 50}, {0, 1}, {len(whole) - 1, 1}, {5 << 20, 9<<20 + 1}} {
			got, err := h.Read("key", int64(r[0]), int64(r[1]))
			if err != nil || !bytes.Equal(got, whole[r[0]:r[0]+r[1]]) {
				t.Fatalf("range %v: %d bytes, %v", r, len(got), err)
			}
		}
		again, err := h.Engine.Complete(t.Context(), blobtest.CompleteOf("key", id, parts...))
		if err != nil || again.ID != v.ID || again.ETag != v.ETag {
			t.Errorf("a repeated complete: %+v, %v", again, err)
		}
		if _, err := h.Engine.Complete(t.Context(), blobtest.CompleteOf("key", id, parts[:1]...)); !oerr.Is(err, oerr.NoSuchUpload) {
			t.Errorf("a complete of other parts after it: %v, expected %s", err, oerr.NoSuchUpload)
		}
		if _, err := h.Engine.PutPart(t.Context(), &object.PutPartRequest{Bucket: blobtest.Bucket, Key: "key", UploadID: id, Number: 1, Body: blobtest.BodyOf([]byte("x"))}); !oerr.Is(err, oerr.NoSuchUpload) {
			t.Errorf("a part after complete: %v", err)
		}
		if _, err := h.Engine.ListParts(t.Context(), blobtest.Bucket, "key", id, 0, 10); !oerr.Is(err, oerr.NoSuchUpload) {
			t.Errorf("parts after complete: %v", err)
		}
		_ = unlisted
	})
}

func TestCompleteRefusesWhatWasNotUploaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		id := h.CreateUpload("key")
		one, two := h.PutPart("key", id, 1, blobtest.RandomBody(1, 1<<20)), h.PutPart("key", id, 2, blobtest.RandomBody(2, 100))
		three := h.PutPart("key", id, 3, blobtest.RandomBody(2, 100))
		wrong := one
		wrong.ETag = "0123"
		refusing := blobtest.CompleteOf("key", id, one, two)
		broken := errors.New("bad digest")
		refusing.Seal = func(*metadata.Upload, []metadata.Part) (object.Sealed, error) { return object.Sealed{}, broken }
		if _, err := h.Engine.Complete(t.Context(), refusing); err != broken {
			t.Errorf("seal refuses: %v", err)
		}
		for name, c := range map[string]struct {
			parts []metadata.CompletePart
			kind  oerr.Kind
		}{
			"out of order":   {[]metadata.CompletePart{two, one}, oerr.InvalidPartOrder},
			"twice":          {[]metadata.CompletePart{one, one}, oerr.InvalidPartOrder},
			"another etag":   {[]metadata.CompletePart{wrong, two}, oerr.InvalidPart},
			"not there":      {[]metadata.CompletePart{one, {Number: 9, ETag: one.ETag}}, oerr.InvalidPart},
			"small in front": {[]metadata.CompletePart{two, three}, oerr.EntityTooSmall},
		} {
			if _, err := h.Engine.Complete(t.Context(), blobtest.CompleteOf("key", id, c.parts...)); !oerr.Is(err, c.kind) {
				t.Errorf("%s: %v, expected %s", name, err, c.kind)
			}
		}
		h.ExpectNoKey("key")
		if err := h.Engine.AbortUpload(t.Context(), blobtest.Bucket, "key", id); err != nil {
			t.Fatal(err)
		}
		if err := h.Engine.AbortUpload(t.Context(), blobtest.Bucket, "key", id); !oerr.Is(err, oerr.NoSuchUpload) {
			t.Errorf("aborted twice: %v", err)
		}
		ans, err := h.Router.GroupQuery(t.Context(), 1, &metadata.Query{Op: metadata.QueryGarbage})
		if err != nil || len(ans.Garbage) != 3 {
			t.Errorf("%d garbage rows after the abort, %v", len(ans.Garbage), err)
		}
	})
}

func TestAPartToAnUploadThatIsNotThereWritesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		_, err := h.Engine.PutPart(t.Context(), &object.PutPartRequest{Bucket: blobtest.Bucket, Key: "key", UploadID: ident.New(), Number: 1, Body: blobtest.BodyOf(blobtest.RandomBody(1, 1<<20))})
		if !oerr.Is(err, oerr.NoSuchUpload) || h.Nodes.Shards() != 0 {
			t.Errorf("%v, %d shards", err, h.Nodes.Shards())
		}
		id := h.CreateUpload("key")
		for _, n := range []int{0, -1, 10001} {
			if _, err := h.Engine.PutPart(t.Context(), &object.PutPartRequest{Bucket: blobtest.Bucket, Key: "key", UploadID: id, Number: n, Body: blobtest.BodyOf(nil)}); !oerr.Is(err, oerr.InvalidArgument) {
				t.Errorf("part %d: %v", n, err)
			}
		}
		h.PutPart("key", id, 1, nil) // an empty part has no blob
		if v, err := h.Engine.Complete(t.Context(), blobtest.CompleteOf("key", id, metadata.CompletePart{Number: 1, ETag: blobtest.ETagOf(nil)})); err != nil || v.Size != 0 {
			t.Errorf("an empty upload: %+v, %v", v, err)
		}
		h.Expect("key", nil)
	})
}

func TestUploadsAreListedInPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 1, M: 0}, 0)
		type upload struct {
			key string
			id  ident.ID
		}
		var want []upload
		for _, key := range []string{"a/1", "a/2", "b", "b", "c/x/y", "d"} {
			want = append(want, upload{key, h.CreateUpload(key)})
		}
		slices.SortFunc(want, func(a, b upload) int {
			if a.key != b.key {
				return bytes.Compare([]byte(a.key), []byte(b.key))
			}
			return a.id.Compare(b.id)
		})
		for page := 1; page <= 7; page++ {
			var got []upload
			req := &object.ListUploadsRequest{Bucket: blobtest.Bucket, Max: page}
			for {
				res, err := h.Engine.ListUploads(t.Context(), req)
				if err != nil {
					t.Fatal(err)
				}
				for _, u := range res.Uploads {
					got = append(got, upload{u.Key, u.ID})
				}
				if !res.Truncated {
					break
				}
				req.KeyMarker, req.UploadIDMarker = res.NextKey, res.NextID
			}
			if !slices.Equal(got, want) {
				t.Fatalf("pages of %d: %v, expected %v", page, got, want)
			}
			var names []string
			req = &object.ListUploadsRequest{Bucket: blobtest.Bucket, Max: page, Delimiter: "/"}
			for {
				res, err := h.Engine.ListUploads(t.Context(), req)
				if err != nil {
					t.Fatal(err)
				}
				if len(res.Prefixes)+len(res.Uploads) > page {
					t.Fatalf("a page of %d has %d and %d", page, len(res.Prefixes), len(res.Uploads))
				}
				names = append(names, res.Prefixes...)
				for _, u := range res.Uploads {
					names = append(names, u.Key)
				}
				if !res.Truncated {
					break
				}
				req.KeyMarker, req.UploadIDMarker = res.NextKey, res.NextID
			}
			slices.Sort(names)
			if !slices.Equal(names, []string{"a/", "b", "b", "c/", "d"}) {
				t.Fatalf("pages of %d with a delimiter: %v", page, names)
			}
		}
	})
}

func TestObjectsAreListedInPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 1, M: 0}, 0)
		for _, key := range []string{"a", "b/1", "b/2", "c", "d/e/f"} {
			h.Put(key, []byte(key))
		}
		var got []string
		req := &object.ListRequest{Bucket: blobtest.Bucket, Delimiter: "/", Max: 2}
		for {
			res, err := h.Engine.List(t.Context(), req)
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range res.Entries {
				got = append(got, e.Key)
			}
			got = append(got, res.Prefixes...)
			if !res.Truncated {
				break
			}
			req.After = res.Next
		}
		slices.Sort(got)
		if !slices.Equal(got, []string{"a", "b/", "c", "d/"}) {
			t.Errorf("listed %v", got)
		}
		if res, err := h.Engine.List(t.Context(), &object.ListRequest{Bucket: blobtest.Bucket}); err != nil || len(res.Entries) != 0 || res.Truncated {
			t.Errorf("a page of none: %+v, %v", res, err)
		}
		if _, err := h.Engine.List(t.Context(), &object.ListRequest{Bucket: "nowhere"}); !oerr.Is(err, oerr.NoSuchBucket) {
			t.Errorf("a page of none of no bucket: %v", err)
		}
	})
}

func TestConditionsAreCheckedAtTheCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		for _, size := range []int{10, blobtest.OneSlab} {
			key := fmt.Sprint(size)
			put := func(seed uint64, p metadata.Precondition) error {
				req := h.Request(key, blobtest.RandomBody(seed, size))
				req.Precondition = p
				_, err := h.Engine.Put(t.Context(), req)
				return err
			}
			if err := put(1, metadata.Precondition{IfMatch: []string{"*"}}); !oerr.Is(err, oerr.NoSuchKey) {
				t.Errorf("if-match on no key: %v", err)
			}
			if err := put(1, metadata.Precondition{IfNoneMatchAny: true}); err != nil {
				t.Errorf("if-none-match on no key: %v", err)
			}
			if err := put(2, metadata.Precondition{IfMatch: []string{"other"}}); !oerr.Is(err, oerr.PreconditionFailed) {
				t.Errorf("if-match with another etag: %v", err)
			}
			if err := put(2, metadata.Precondition{IfMatch: []string{blobtest.ETagOf(blobtest.RandomBody(1, size))}}); err != nil {
				t.Errorf("if-match with the etag: %v", err)
			}
			h.Expect(key, blobtest.RandomBody(2, size))
			if _, err := h.Engine.DeleteVersion(t.Context(), &object.DeleteRequest{Bucket: blobtest.Bucket, Key: key,
				Precondition: metadata.Precondition{IfMatch: []string{"other"}}}); !oerr.Is(err, oerr.PreconditionFailed) {
				t.Errorf("conditional delete: %v", err)
			}
			for range 2 { // absent is success
				if _, err := h.Engine.DeleteVersion(t.Context(), &object.DeleteRequest{Bucket: blobtest.Bucket, Key: key}); err != nil {
					t.Error(err)
				}
			}
			h.ExpectNoKey(key)
		}
	})
}

func TestACopyHasItsOwnBlobsAndDigests(t *testing.T) {
	for _, size := range []int{0, 100, blobtest.OneSlab, blobtest.ManySlabs} {
		blobtest.InBubble(t, fmt.Sprint(size), func(t *testing.T) {
			h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
			body := blobtest.RandomBody(1, size)
			req := h.Request("src", body)
			req.Headers = []metadata.Pair{{Name: "Content-Type", Value: "a/b"}}
			if _, err := h.Engine.Put(t.Context(), req); err != nil {
				t.Fatal(err)
			}
			digests := func(src *metadata.Version) ([]hash.Hash, func() (object.Sealed, error)) {
				b := blobtest.BodyOf(nil)
				return b.Digests, b.Seal
			}
			copyReq := &object.CopyRequest{SrcBucket: blobtest.Bucket, SrcKey: "src", DstBucket: blobtest.Bucket, DstKey: "dst", Digests: digests}
			res, err := h.Engine.Copy(t.Context(), copyReq)
			if err != nil || res.Version.ETag != blobtest.ETagOf(body) || res.Source.Key != "src" {
				t.Fatalf("copy: %+v, %v", res, err)
			}
			h.Expect("dst", body)
			if o := h.Open("dst"); o.Headers[0].Value != "a/b" {
				t.Errorf("headers of the copy: %v", o.Headers)
			}
			if size > blobtest.OneSlab && h.Blob("dst").ID == h.Blob("src").ID {
				t.Error("source and copy share a blob")
			}
			copyReq.Headers, copyReq.DstKey = []metadata.Pair{{Name: "Content-Type", Value: "c/d"}}, "src" // onto itself
			if _, err := h.Engine.Copy(t.Context(), copyReq); err != nil {
				t.Fatal(err)
			}
			h.Expect("src", body)
			if o := h.Open("src"); o.Headers[0].Value != "c/d" {
				t.Errorf("headers of the copy onto itself: %v", o.Headers)
			}
			copyReq.SrcCondition = func(*metadata.Version) error { return oerr.E("test", oerr.PreconditionFailed, nil) }
			if _, err := h.Engine.Copy(t.Context(), copyReq); !oerr.Is(err, oerr.PreconditionFailed) {
				t.Errorf("condition: %v", err)
			}
		})
	}
}

func TestAPartMayBeCopiedFromARange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		body := blobtest.RandomBody(1, blobtest.ManySlabs)
		h.Put("src", body)
		id := h.CreateUpload("dst")
		req := &object.CopyRequest{SrcBucket: blobtest.Bucket, SrcKey: "src", DstBucket: blobtest.Bucket, DstKey: "dst", UploadID: id, PartNumber: 3,
			Range: func(size int64) (int64, int64, error) { return 1000, 5 << 20, nil },
			Digests: func(*metadata.Version) ([]hash.Hash, func() (object.Sealed, error)) {
				b := blobtest.BodyOf(nil)
				return b.Digests, b.Seal
			}}
		want := body[1000 : 1000+5<<20]
		res, err := h.Engine.CopyPart(t.Context(), req)
		if err != nil || res.Part.ETag != blobtest.ETagOf(want) || res.Part.Size != 5<<20 {
			t.Fatalf("copied part %+v, %v", res.Part, err)
		}
		if _, err := h.Engine.Complete(t.Context(), blobtest.CompleteOf("dst", id, metadata.CompletePart{Number: 3, ETag: res.Part.ETag})); err != nil {
			t.Fatal(err)
		}
		h.Expect("dst", want)
		req.Range = func(size int64) (int64, int64, error) { return 0, size + 1, nil }
		if _, err := h.Engine.CopyPart(t.Context(), req); !oerr.Is(err, oerr.InvalidRange) {
			t.Errorf("a range beyond the source: %v", err)
		}
	})
}

func TestACopyWhoseSourceCannotBeReadLeavesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		h.Put("src", blobtest.RandomBody(1, blobtest.ManySlabs))
		h.Nodes.SetFault(shardtest.Fail(oerr.Unavailable, shardtest.OpRead))
		if _, err := h.Engine.Copy(t.Context(), &object.CopyRequest{SrcBucket: blobtest.Bucket, SrcKey: "src", DstBucket: blobtest.Bucket, DstKey: "dst"}); !oerr.Is(err, oerr.Unavailable) {
			t.Errorf("%v, expected %s", err, oerr.Unavailable)
		}
		h.ExpectNoKey("dst")
		h.Eventually("only the source's shards are left", func() bool { return h.Nodes.Shards() == 4 && h.Pool.InUse() == 0 })
	})
}
