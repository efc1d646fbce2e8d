package client

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"

	"objstore/internal/oerr"
)

const (
	piecesPerRail        = 16        // in flight, so that a port stays busy while nodes look up, hash and sync
	piecesPerAssumedRail = 4         // in flight, while no rail has answered a probe
	md5PartsPerRail      = 4         // see partBytes
	minPiece             = 8 << 20   // at 8+4, its shards just reach the default of OBJ_RDMA_MIN_SIZE
	maxPiece             = 256 << 20 // unless that would make more than maxParts
	maxParts             = 10_000
	maxRestarts          = 2 // of a Download whose object is replaced
)

// Download reads a whole object to the start of b, as concurrent ranges over all rails and nodes. The
// object may be larger than MaxBuffer. Result.RDMA is true if all ranges went over RDMA.
//
// Each range requires the ETag that a HEAD has returned, so the bytes of two objects never mix. If the
// object is replaced meanwhile and v has no ETag, Download starts again, twice at most, and then fails
// with status 412. After a restart, the bytes of b beyond Result.Bytes are undefined.
func (c *Client) Download(ctx context.Context, bucket, key string, v Version, b *Buffer) (Result, error) {
	const op = "client.Download"
	if _, err := b.destination(op); err != nil {
		return Result{}, err
	}
	for restarts := 0; ; restarts++ {
		head, err := c.head(ctx, op, bucket, key, v)
		switch {
		case err != nil:
			return Result{}, err
		case head.Size > int64(b.n):
			return Result{}, oerr.Errorf(op, oerr.InvalidArgument, "%d bytes into a buffer of %d", head.Size, b.n)
		case head.ETag == "" || head.Size < 0:
			return Result{}, oerr.Errorf(op, oerr.Unavailable, "the response to HEAD lacks the ETag or the size; use Get")
		}
		size := c.pieceBytes(int(head.Size), piecesPerRail)
		res, err := c.inPieces(ctx, b, int(head.Size), size, func(ctx context.Context, _ int, piece *Buffer) (Result, error) {
			got, err := c.GetVersion(ctx, bucket, key, Version{head.ETag, v.ID}, piece, int64(piece.start-b.start), int64(piece.n))
			if err == nil && (got.ETag != head.ETag || got.Bytes != int64(piece.n)) {
				err = oerr.Errorf(op, oerr.Unavailable, "a range has %d bytes and the ETag %q, expected %d and %q",
					got.Bytes, got.ETag, piece.n, head.ETag)
			}
			return got, err
		})
		if err == nil {
			res.ETag, res.VersionID = head.ETag, head.VersionID
			return res, nil
		}
		e, answered := errors.AsType[*Error](err)
		replaced := answered && e.Status == http.StatusPreconditionFailed && v.ETag == ""
		if !replaced || restarts == maxRestarts || errors.Is(err, ErrNotRevoked) {
			return Result{}, err
		}
	}
}

// Upload stores the first n bytes of b, as concurrent parts over all rails and nodes. n may be larger
// than MaxBuffer. Up to 8 MiB it is Put; a larger object gets a multipart ETag. After an error Upload
// tries to abort the upload, and IsOutcomeUnknown says whether the object may have been stored.
func (c *Client) Upload(ctx context.Context, bucket, key string, b *Buffer, n int) (Result, error) {
	if n <= minPiece {
		return c.Put(ctx, bucket, key, b, n)
	}
	if n > b.n {
		return Result{}, oerr.Errorf("client.Upload", oerr.InvalidArgument, "%d bytes of a buffer of %d", n, b.n)
	}
	upload, err := c.StartUpload(ctx, bucket, key)
	if err != nil {
		return Result{}, err
	}
	size := c.partBytes(n)
	parts := make([]Part, (n-1)/size+1)
	res, err := c.inPieces(ctx, b, n, size, func(ctx context.Context, i int, piece *Buffer) (res Result, err error) {
		parts[i], res, err = c.PutPart(ctx, bucket, key, upload, i+1, piece, piece.n)
		return res, err
	})
	var done completion
	if err == nil {
		done, err = c.complete(ctx, bucket, key, upload, parts)
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
		defer cancel()
		_ = c.Abort(ctx, bucket, key, upload) // its error would hide what became of the object
		return Result{}, err
	}
	res.ETag, res.VersionID = strings.Trim(done.ETag, `"`), done.versionID
	return res, nil
}

// partBytes is the size of an Upload's parts. A multipart ETag depends on where the parts end, so
// parts with MD5s keep the size that they have had in every release.
func (c *Client) partBytes(n int) int {
	if c.cfg.FastETag {
		return c.pieceBytes(n, piecesPerRail)
	}
	return c.pieceBytes(n, md5PartsPerRail)
}

// pieceBytes is the size of the pieces of n bytes, a multiple of minPiece.
func (c *Client) pieceBytes(n, perRail int) int {
	size := max(min(n/(perRail*c.nodes.initialRails), maxPiece), (n+maxParts-1)/maxParts, 1)
	return (size + minPiece - 1) / minPiece * minPiece
}

// pieceFunc transfers the piece with index i.
type pieceFunc func(ctx context.Context, i int, piece *Buffer) (Result, error)

// inPieces transfers the first n bytes of b concurrently, and adds up the results. It stops at the first
// error, but waits for all transfers, and never drops an ErrNotRevoked.
func (c *Client) inPieces(ctx context.Context, b *Buffer, n, size int, transfer pieceFunc) (Result, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		workers sync.WaitGroup
		next    atomic.Int64
		mu      sync.Mutex
		failed  error
	)
	total := Result{Size: int64(n), RDMA: n > 0}
	shared := &sharedKeys{keys: map[*adapter]*sharedKey{}}
	add := func(res Result, err error) (goOn bool) {
		mu.Lock()
		defer mu.Unlock()
		if (err != nil && failed == nil) || errors.Is(err, ErrNotRevoked) {
			failed = errors.Join(failed, err)
			cancel()
		}
		total.Bytes += res.Bytes
		total.Placed += res.Placed
		total.RDMA, total.Declined = total.RDMA && res.RDMA, cmp.Or(total.Declined, res.Declined)
		return failed == nil
	}
	for range c.nodes.piecesInFlight() {
		workers.Go(func() {
			for i := int(next.Add(1) - 1); i*size < n; i = int(next.Add(1) - 1) {
				piece := &Buffer{region: b.region, start: b.start + i*size, n: min(size, n-i*size), isSlice: true, shared: shared}
				if !add(transfer(ctx, i, piece)) {
					return
				}
			}
		})
	}
	workers.Wait()
	return total, failed
}
