package object

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"objstore/erasure"
	"objstore/internal/keys/sse"
	"objstore/internal/keys/sse/ssetest"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard"
)

// storedBody returns a blob's body as the data shards have it.
func (h *harness) storedBody(b *metadata.Blob) (body []byte) {
	g, err := erasure.StoredGeometry(erasure.Profile{K: b.K, M: b.M}, b.Size, b.CellSize)
	h.must(err)
	shards := make([][]byte, b.K)
	for i := range shards {
		shards[i], _ = h.mem(b, i).Data(h.ref(b, i))
	}
	for p := range g.Plan(0, b.Size) {
		body = append(body, shards[p.Shard][p.ShardOff:][:p.Len]...)
	}
	return body
}

// The plaintext passes through data cells, padding and parity, so all shards are searched.
//
//test:race-soak
func TestShardsHoldExactlyTheSpecifiedCiphertext(t *testing.T) {
	const marker, seg = "marker-7", sse.PlainSegment
	for p, large := range map[erasure.Profile]int{{K: 1}: 3 << 20, {K: 1, M: 2}: 1 << 20, {K: 3, M: 1}: 4<<20 + 5, {K: 8, M: 4}: 8 << 20} {
		h, _ := newEncrypting(t, p)
		for _, size := range []int{8193, seg, seg + 1, 2*seg + 1, 100_000, 4 * int(p.K) * seg, 64*int(p.K)*seg + 1, large} {
			for _, byDMA := range []bool{false, true} {
				body, sum := bytes.Repeat([]byte(marker), size/len(marker)+1)[:size], &testCRC{}
				copy(body[size/2:], randomBody(1, size/4))
				req, dma := h.request("key", body), &fakeDMA{t: t, Buffer: *bytes.NewBuffer(body)}
				req.Encryption, req.Body.Digests = withOwnKey, append(req.Body.Digests, sum, crc32.NewIEEE())
				req.Body.Reader = iotest.HalfReader(req.Body.Reader)
				if byDMA {
					req.Body.Reader, req.Body.Pulled = dma, true
				}
				res, err := h.e.Put(t.Context(), req)
				h.must(err)
				name, part := fmt.Sprintf("%s, %d bytes, DMA %t", p, size, byDMA), res.Version.Parts[0]
				if sealed, _ := req.Body.Seal(); sealed.ETag != etagOf(body) || uint32(sum.crc) != crc32.ChecksumIEEE(body) {
					t.Errorf("%s: the digests are not those of the plaintext", name)
				}
				if byDMA && dma.total != size {
					t.Errorf("%s: only %d bytes came by DMA", name, dma.total)
				}
				cipher := sse.NewSecret(withOwnKey.CustomerKey).Object(res.Version.Encryption.Salt, "").Body(part.Salt, part.Size)
				var want []byte
				for plain := range slices.Chunk(body, seg) {
					want = cipher.Seal(want, plain, int64(len(want)/sse.StoredSegment))
				}
				if !bytes.Equal(h.storedBody(part.Blob), want) {
					t.Errorf("%s: wrong ciphertext", name)
				}
				for i := range p.N() {
					if data, _ := h.mem(part.Blob, i).Data(h.ref(part.Blob, i)); bytes.Contains(data, []byte(marker)) {
						t.Errorf("%s: plaintext in shard %d", name, i)
					}
				}
			}
		}
	}
}

func TestAnEncryptedBodyOfTheWrongLengthIsRefused(t *testing.T) {
	h, _ := newEncrypting(t, twoPlusTwo)
	for _, sent := range []int{99_999, 100_001} {
		req := h.request("key", randomBody(1, sent))
		req.Encryption, req.Body.Length = withS3, 100_000
		_, err := h.e.Put(t.Context(), req)
		h.refuses(oerr.InvalidArgument, err)
		if !strings.Contains(err.Error(), " 100000") {
			t.Errorf("the error does not count plaintext: %v", err)
		}
	}
	h.expectNoKey("key")
}

//test:race-soak
func TestEncryptedRangesReadBackByEveryPathWhileDegraded(t *testing.T) {
	for _, p := range []erasure.Profile{twoPlusTwo, {K: 5, M: 2}} {
		inBubble(t, p.String(), func(t *testing.T) {
			h, _ := newEncrypting(t, p, func(c *Config) { c.CacheBytes = 2 << 20 })
			data, r := randomBody(1, 9<<20), rand.New(rand.NewPCG(1, 2))
			sizes := []int{500, 1<<20 + 9, 0, 1, metadata.MaxInline, 70_000, len(data), 4_000_000}
			for i, size := range sizes {
				if i == 2 { // the first two stay unencrypted
					h.must(h.e.SetDefaultEncryption(t.Context(), testBucket, defaultToS3))
				}
				if i < len(sizes)-1 {
					h.put(fmt.Sprint(i), data[:size])
				} else {
					h.putParts(fmt.Sprint(i), data[:size], 1<<20+1)
				}
			}
			for down := range 3 {
				var entries []BatchEntry
				var all []byte
				for round := range 8 * len(sizes) {
					i := round % len(sizes)
					key := fmt.Sprint(i)
					off := int64(0)
					n := int64(sizes[i])
					if round != i {
						off = r.Int64N(n + 1)
						n = r.Int64N((n-off)>>r.IntN(8) + 1)
					}
					h.expectByEveryPath(key, off, data[off:][:n], i >= 2)
					entries, all = append(entries, BatchEntry{Key: key, Offset: off, Length: n}), append(all, data[off:][:n]...)
				}
				h.expectBatch(entries, all)
				gathered := newBatchClient(all, 4<<20)
				if err := h.writeBatch(gathered, entries); err != nil || len(gathered.want) > 0 {
					t.Fatalf("gathered batch: %v, %d bytes missing", err, len(gathered.want))
				}
				h.mem(h.blob("6"), down).SetDown(true)
			}
		})
	}
}

func (h *harness) expectByEveryPath(key string, off int64, want []byte, encrypted bool) {
	h.t.Helper()
	n := int64(len(want))
	o, err := h.e.OpenParts(h.t.Context(), testBucket, key, true, metadata.PartSelection{By: metadata.SelectBytes, Start: off, Count: n})
	h.must(err)
	defer o.Close()
	rest := &verifier{want}
	if err := o.WriteRange(h.t.Context(), rest, off, n); err != nil || len(rest.want) > 0 || o.Encryption.Encrypted() != encrypted {
		h.t.Fatalf("%q, %d+%d: %v, %d bytes missing, mode %d", key, off, n, err, len(rest.want), o.Encryption.Mode)
	}
	dma := &fakeDMA{t: h.t.(*testing.T)}
	h.expectByDMA(key, int(off), want, dma)
	if encrypted && !o.Inline && dma.total != len(want) {
		h.t.Errorf("%q: %d of %d bytes went by DMA", key, dma.total, n)
	}
	gathered := newBatchClient(want, 4<<20)
	if err := o.WriteRange(h.t.Context(), gathered, off, n); err != nil || len(gathered.want) > 0 {
		h.t.Fatalf("%q, %d+%d, gathered: %v, %d bytes missing", key, off, n, err, len(gathered.want))
	}
	placer, err := h.readPlaced(key, off, n, nil)
	h.must(err)
	placer.expect(key, want)
}

// forge replaces a shard with other bytes and matching CRCs.
func (h *harness) forge(b *metadata.Blob, i int, data []byte) {
	mem, ref := h.mem(b, i), h.ref(b, i)
	mem.Drop(ref)
	w, err := mem.Create(h.t.Context(), shard.Spec{Ref: ref, K: b.K, M: b.M, CellSize: b.CellSize, Length: uint64(len(data)), BodyLen: uint64(b.Size)})
	h.must(err)
	h.must(w.Append(h.t.Context(), nil, data, shard.AppendCRCs(nil, b.ID, uint8(i), 0, data)))
	_, err = w.Commit(h.t.Context())
	h.must(err)
}

func TestAForgedSegmentNeverReachesTheClient(t *testing.T) {
	const s = sse.StoredSegment
	h, _ := newEncrypting(t, twoPlusTwo, func(c *Config) { c.CacheBytes, c.Node = 8<<20, 99 }) // no local parity
	body := randomBody(1, 2<<20)
	h.must(h.putWith(withS3, "other", body))
	other, _ := h.mem(h.blob("other"), 0).Data(h.ref(h.blob("other"), 0))
	h.must(h.putWith(withS3, "key", body))
	b := h.blob("key")
	genuine, _ := h.mem(b, 0).Data(h.ref(b, 0))
	for name, block := range ssetest.Forgeries(genuine[:shard.BlockSize], other) {
		h.forge(b, 0, slices.Concat(block, genuine[len(block):]))
		var plain, batch bytes.Buffer
		dma := &fakeDMA{t: t}
		h.refuses(oerr.Corrupt, h.open("key").WriteRange(t.Context(), &plain, 0, int64(len(body))))
		h.refuses(oerr.Corrupt, h.open("key").WriteRange(t.Context(), dma, 0, int64(len(body))))
		h.refuses(oerr.Corrupt, h.writeBatch(&batch, []BatchEntry{{Key: "key", Length: 3 * s}}))
		for _, got := range []*bytes.Buffer{&plain, &dma.Buffer, &batch} {
			if !bytes.HasPrefix(body[:sse.PlainSegment], got.Bytes()) {
				t.Errorf("%s: the client got %d bytes, not only the intact segment", name, got.Len())
			}
		}
	}
	h.forge(b, 0, other) // its CRCs differ from the committed ones, so parity stands in
	h.expect("key", body)
}

func TestAForgedInlineBodyNeverReachesTheClient(t *testing.T) {
	h, _ := newEncrypting(t, twoPlusTwo)
	h.router.OnCommand(func(c *metadata.Command) error {
		if c.Op == metadata.OpPut {
			c.Body[0] ^= 1
		}
		return nil
	})
	h.must(h.putWith(withS3, "key", []byte("hello")))
	o := h.open("key")
	h.refuses(oerr.Corrupt, o.Unlock(t.Context(), nil, true))
	h.refuses(oerr.Corrupt, o.WriteRange(t.Context(), &verifier{}, 0, 5))
}
