package s3

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"

	"objstore/blob/read"
	"objstore/internal/edge/batchget"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/s3/auth/authtest"
	"objstore/s3/rdma"
)

func TestBadBatchesAreRefusedAsAWhole(t *testing.T) {
	s := startTeam(t)
	good := s.encode(batchOf("key"))
	for body, want := range map[string]string{
		``:                                      "invalid JSON at byte 0",
		`{"entries":[{"key":"key","start":1}]}`: "entry 0: unknown field",
		`{"entries":[{"key":"key"},{"key":"key","at":3}]}`:        "overlaps entry 1",
		`{"capacity":67,"entries":[{"key":"key"},{"key":"key"}]}`: "the batch needs 68",
	} {
		if got := s.expect(s.root, "InvalidArgument", postBatch, body).element("Message"); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", body, got, want)
		}
	}
	s.expect(s.root, "NoSuchBucket", "POST /absent?objstore-batch", good)
	s.expect(s.user(), "NoSuchBucket", "POST /absent?objstore-batch", good)
	s.expect(s.root, "NotImplemented", postBatch, good, "If-Match", "etag")
	s.expect(s.root, "NotImplemented", postBatch, good, "Range", "bytes=0-1")
	s.expect(s.root, "MaxMessageLengthExceeded", postBatch, good+strings.Repeat(" ", batchget.MaxRequestBytes))

	changed := s.build(nil, postBatch, good)
	signerOf(s.root).Sign(changed, authtest.Hash([]byte(s.encode(batchOf("other")))))
	s.expectOf("XAmzContentSHA256Mismatch", changed)
}

//test:race-soak
func TestTheLargestBatchFitsTheSmallestNode(t *testing.T) {
	s := startTeam(t)
	s.restart(Config{MaxRequests: 1}, func(*Deps) {})
	// JSON takes six bytes for each byte of this key, and each denial quotes it.
	keys := slices.Repeat([]string{strings.Repeat("\x01", metadata.MaxKeyLen)}, batchget.MaxEntries)
	s.expectStatuses(s.batch(s.user(), batchOf(keys...)), slices.Repeat([]int{403}, len(keys))...)
}

// alteredBatches changes what the engine has opened.
type alteredBatches struct {
	teamEngine
	alter func(*object.Batch)
}

func (e alteredBatches) OpenBatch(ctx context.Context, bucket string, entries []object.BatchEntry, withBody bool) (*object.Batch, error) {
	b, err := e.teamEngine.OpenBatch(ctx, bucket, entries, withBody)
	if err == nil {
		e.alter(b)
	}
	return b, err
}

func (s *teamServer) alterBatches(alter func(*object.Batch)) {
	s.restart(Config{}, func(d *Deps) { d.Engine = alteredBatches{s.store, alter} })
}

func TestAnUnknownEntryIsNeitherAbsentNorDenied(t *testing.T) {
	s := startTeam(t)
	s.alterBatches(func(b *object.Batch) { b.Results[0] = object.BatchResult{Err: oerr.E("test", oerr.Unavailable, nil)} })
	s.expectStatuses(s.batch(s.root, batchOf("key", "key", "absent")), 503, 200, 404)
	s.expectStatuses(s.batch(s.user(allowing("s3:GetObject", "*", tagged("public"))), batchOf("key", "key")), 503, 403)
}

func TestABatchThatFailsMidwayNeverLooksComplete(t *testing.T) {
	s := startTeam(t)
	s.expect(s.root, "(200)", "PUT /bucket/key", strings.Repeat("x", 256<<10))
	for _, failure := range []error{oerr.E("test", oerr.Corrupt, nil), nil} {
		for written := range 2 {
			s.alterBatches(func(b *object.Batch) {
				write := b.WriteRanges
				b.WriteRanges = func(ctx context.Context, w read.Client, ranges []object.BatchRange) error {
					if err := write(ctx, w, ranges[:written]); err != nil {
						t.Error(err)
					}
					return failure
				}
			})
			a := s.send(t, s.build(s.root, postBatch, s.encode(batchOf("key", "key"))))
			if (written == 0 && a.StatusCode != http.StatusInternalServerError) || (written > 0 && a.err == nil) {
				t.Errorf("%v after %d bodies: status %d, read error %v", failure, written, a.StatusCode, a.err)
			}
		}
	}
}

func TestADeclinedBatchIsAnErrorOrTheOrdinaryAnswer(t *testing.T) {
	s := startTeam(t)
	for _, server := range []rdma.Server{nil, s.nic, &memory{}} { // the last cannot scatter
		req := batchOf("key")
		s.restart(Config{}, func(d *Deps) { d.RDMA = server })
		if r := s.expect(s.root, "NotImplemented", postBatch, s.encode(req), withToken...).rdma(); r.reply != "501" {
			t.Errorf("%T: %+v", server, r)
		}
		s.restart(declineOK, func(d *Deps) { d.RDMA = server })
		if a := s.batch(s.root, req, withToken...); a.rdma().reply != "501" || a.bodies[0] != "data" {
			t.Errorf("%T: %+v with %q", server, a.rdma(), a.bodies)
		}
		req.Entries[0].At = new(int64(4<<20 - 3)) // one byte past the token's window
		s.expect(s.root, "InvalidArgument", postBatch, s.encode(req), withToken...)
	}
}
