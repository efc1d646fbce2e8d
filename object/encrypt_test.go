package object_test

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/base/hash/crcmath"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/internal/test/ssetest"
	"objstore/metadata"
	"objstore/object"
	"objstore/shard"
)

// The plaintext passes through data cells, padding and parity, so all shards are searched.
//
//test:race-soak
func TestShardsHoldExactlyTheSpecifiedCiphertext(t *testing.T) {
	const marker, seg = "marker-7", sse.PlainSegment
	for p, large := range map[erasure.Profile]int{{K: 1}: 3 << 20, {K: 1, M: 2}: 1 << 20, {K: 3, M: 1}: 4<<20 + 5, {K: 8, M: 4}: 8 << 20} {
		h := blobtest.New(t, p, 0)
		for _, size := range []int{8193, seg, seg + 1, 2*seg + 1, 100_000, 4 * int(p.K) * seg, 64*int(p.K)*seg + 1, large} {
			if testing.Short() && size > 3<<20 {
				continue
			}
			for _, byDMA := range []bool{false, true} {
				body, sum := bytes.Repeat([]byte(marker), size/len(marker)+1)[:size], crcmath.NewCRC32()
				copy(body[size/2:], blobtest.RandomBody(1, size/4))
				req, dma := h.Request("key", body), &blobtest.FakeDMA{T: t, Buffer: *bytes.NewBuffer(body)}
				req.Encryption, req.Body.Digests = blobtest.WithOwnKey, append(req.Body.Digests, sum, crc32.NewIEEE())
				req.Body.Reader = iotest.HalfReader(req.Body.Reader)
				if byDMA {
					req.Body.Reader, req.Body.DMA = dma, dma
					req.Body.Pulled = true
				}
				res, err := h.Engine.Put(t.Context(), req)
				h.Must(err)
				name, part := fmt.Sprintf("%s, %d bytes, DMA %t", p, size, byDMA), res.Version.Parts[0]
				if sealed, _ := req.Body.Seal(); sealed.ETag != blobtest.ETagOf(body) || uint32(sum.Sum64()) != crc32.ChecksumIEEE(body) {
					t.Errorf("%s: the digests are not those of the plaintext", name)
				}
				if byDMA && dma.Total != size {
					t.Errorf("%s: only %d bytes came by DMA", name, dma.Total)
				}
				cipher := sse.NewSecret(blobtest.WithOwnKey.CustomerKey).Object(res.Version.Encryption.Salt,
					"").Body(part.Salt, part.Size)
				var want []byte
				for plain := range slices.Chunk(body, seg) {
					want = cipher.Seal(want, plain, int64(len(want)/sse.StoredSegment))
				}
				if !bytes.Equal(h.StoredBody(part.Blob), want) {
					t.Errorf("%s: wrong ciphertext", name)
				}
				for i := range p.N() {
					if data, _ := h.Mem(part.Blob, i).Data(h.Ref(part.Blob, i)); bytes.Contains(data, []byte(marker)) {
						t.Errorf("%s: plaintext in shard %d", name, i)
					}
				}
			}
		}
	}
}

func TestAnEncryptedBodyOfTheWrongLengthIsRefused(t *testing.T) {
	h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
	for _, sent := range []int{99_999, 100_001} {
		req := h.Request("key", blobtest.RandomBody(1, sent))
		req.Encryption, req.Body.Length = blobtest.WithS3, 100_000
		_, err := h.Engine.Put(t.Context(), req)
		h.ExpectError(oerr.InvalidArgument, err)
		if !strings.Contains(err.Error(), " 100000") {
			t.Errorf("the error does not count plaintext: %v", err)
		}
	}
	h.ExpectNoKey("key")
}

//test:race-soak
func TestEncryptedRangesReadBackByEveryPathWhileDegraded(t *testing.T) {
	rounds := 8
	if testing.Short() {
		rounds = 3
	}
	for _, p := range []erasure.Profile{blobtest.TwoPlusTwo, {K: 5, M: 2}} {
		if testing.Short() && p.K > 2 {
			continue
		}
		blobtest.InBubble(t, p.String(), func(t *testing.T) {
			h := blobtest.New(t, p, 0, func(c *object.Config) { c.CacheBytes = 2 << 20 })
			data, r := blobtest.RandomBody(1, 9<<20), rand.New(rand.NewPCG(1, 2))
			sizes := []int{500, 1<<20 + 9, 0, 1, metadata.MaxInline, 70_000, len(data), 4_000_000}
			for i, size := range sizes {
				if i == 2 { // the first two stay unencrypted
					h.Must(h.Engine.SetDefaultEncryption(t.Context(), blobtest.Bucket, blobtest.DefaultToS3))
				}
				if i < len(sizes)-1 {
					h.Put(fmt.Sprint(i), data[:size])
				} else {
					h.PutParts(fmt.Sprint(i), data[:size], 1<<20+1)
				}
			}
			for down := range 3 {
				var entries []object.BatchEntry
				var all []byte
				for round := range rounds * len(sizes) {
					i := round % len(sizes)
					key := fmt.Sprint(i)
					off := int64(0)
					n := int64(sizes[i])
					if round != i {
						off = r.Int64N(n + 1)
						n = r.Int64N((n-off)>>r.IntN(8) + 1)
					}
					expectByEveryPath(h, key, off, data[off:][:n], i >= 2)
					entries, all = append(entries, object.BatchEntry{Key: key, Offset: off, Length: n}), append(all, data[off:][:n]...)
				}
				h.ExpectBatch(entries, all)
				gathered := blobtest.NewBatchClient(all, 4<<20)
				if err := h.WriteBatch(gathered, entries); err != nil || len(gathered.Want) > 0 {
					t.Fatalf("gathered batch: %v, %d bytes missing", err, len(gathered.Want))
				}
				h.Mem(h.Blob("6"), down).SetDown(true)
			}
		})
	}
}

func expectByEveryPath(h *blobtest.Harness, key string, off int64, want []byte, encrypted bool) {
	h.T.Helper()
	n := int64(len(want))
	o, err := h.Engine.OpenParts(h.T.Context(), blobtest.Bucket, key, true,
		metadata.PartSelection{By: metadata.SelectBytes, Start: off, Count: n})
	h.Must(err)
	defer o.Close()
	rest := &blobtest.Verifier{Want: want}
	if err := o.WriteRange(h.T.Context(), blobtest.To(rest), off, n); err != nil || len(rest.Want) > 0 || o.Encryption.Encrypted() != encrypted {
		h.T.Fatalf("%q, %d+%d: %v, %d bytes missing, mode %d", key, off, n, err, len(rest.Want), o.Encryption.Mode)
	}
	dma := &blobtest.FakeDMA{T: h.T.(*testing.T)}
	h.ExpectByDMA(key, int(off), want, dma)
	if encrypted && !o.Inline && dma.Total != len(want) {
		h.T.Errorf("%q: %d of %d bytes went by DMA", key, dma.Total, n)
	}
	gathered := blobtest.NewBatchClient(want, 4<<20)
	if err := o.WriteRange(h.T.Context(), blobtest.To(gathered), off, n); err != nil || len(gathered.Want) > 0 {
		h.T.Fatalf("%q, %d+%d, gathered: %v, %d bytes missing", key, off, n, err, len(gathered.Want))
	}
	placer, err := h.ReadPlaced(key, off, n, nil)
	h.Must(err)
	placer.Expect(key, want)
}

func TestAForgedSegmentNeverReachesTheClient(t *testing.T) {
	const s = sse.StoredSegment
	h := blobtest.New(t, blobtest.TwoPlusTwo, 0, func(c *object.Config) { c.CacheBytes, c.Node = 8<<20, 99 }) // no local parity
	body := blobtest.RandomBody(1, 2<<20)
	h.Must(h.PutWith(blobtest.WithS3, "other", body))
	other, _ := h.Mem(h.Blob("other"), 0).Data(h.Ref(h.Blob("other"), 0))
	h.Must(h.PutWith(blobtest.WithS3, "key", body))
	b := h.Blob("key")
	genuine, _ := h.Mem(b, 0).Data(h.Ref(b, 0))
	for name, block := range ssetest.Forgeries(genuine[:shard.BlockSize], other) {
		h.Forge(b, 0, slices.Concat(block, genuine[len(block):]))
		var plain, batch bytes.Buffer
		dma := &blobtest.FakeDMA{T: t}
		h.ExpectError(oerr.Corrupt, h.Open("key").WriteRange(t.Context(), blobtest.To(&plain), 0, int64(len(body))))
		h.ExpectError(oerr.Corrupt, h.Open("key").WriteRange(t.Context(), blobtest.To(dma), 0, int64(len(body))))
		h.ExpectError(oerr.Corrupt, h.WriteBatch(&batch, []object.BatchEntry{{Key: "key", Length: 3 * s}}))
		for _, got := range []*bytes.Buffer{&plain, &dma.Buffer, &batch} {
			if !bytes.HasPrefix(body[:sse.PlainSegment], got.Bytes()) {
				t.Errorf("%s: the client got %d bytes, not only the intact segment", name, got.Len())
			}
		}
	}
	h.Forge(b, 0, other) // its CRCs differ from the committed ones, so parity stands in
	h.Expect("key", body)
}

func TestAForgedInlineBodyNeverReachesTheClient(t *testing.T) {
	h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
	h.Router.OnCommand(func(c *metadata.Command) error {
		if c.Op == metadata.OpPut {
			c.Body[0] ^= 1
		}
		return nil
	})
	h.Must(h.PutWith(blobtest.WithS3, "key", []byte("hello")))
	o := h.Open("key")
	h.ExpectError(oerr.Corrupt, o.Unlock(t.Context(), nil, true))
	h.ExpectError(oerr.Corrupt, o.WriteRange(t.Context(), blobtest.To(&blobtest.Verifier{}), 0, 5))
}
