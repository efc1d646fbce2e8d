package repair

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"objstore/blob/placement"
	"objstore/blob/read"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata"
	"objstore/shard"
)

const (
	reencodeVersion = 1 // the first byte of a wire.MethodReencode request
	// reencodeSpan is about the most bytes of one blob that are in memory at a time.
	reencodeSpan = 16 << 20
	// maxReencodePause bounds one wait for the pacer within a blob, whose shards are open meanwhile.
	maxReencodePause = time.Second
)

var errRecovering = errors.New("re-encoding waits until the recovery is finished")

func encodeReencodeRequest(blobs []metadata.BlobRef) []byte {
	return (&metadata.Answer{Blobs: blobs}).Append([]byte{reencodeVersion})
}

func decodeReencodeRequest(b []byte) ([]metadata.BlobRef, error) {
	const op = "repair.reencode"
	if len(b) == 0 || b[0] != reencodeVersion {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "the request is not of version %d", reencodeVersion)
	}
	a, err := metadata.DecodeAnswer(b[1:])
	if err != nil {
		return nil, err
	}
	malformed := func(b metadata.BlobRef) bool {
		return shardLength(&b.Blob) == 0 || len(b.Blob.Digests) != profileOf(&b.Blob).N()
	}
	if len(a.Blobs) > maxBatchShards || slices.ContainsFunc(a.Blobs, malformed) {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "the request has too many blobs, or a malformed one")
	}
	return a.Blobs, nil
}

func profileOf(b *metadata.Blob) erasure.Profile { return erasure.Profile{K: b.K, M: b.M} }

// interruption returns why even the blobs of a profile that are in flight must be given up, or nil.
func (m *mover) interruption(ctx context.Context, from erasure.Profile) error {
	v := m.w.deps.Source.View()
	switch {
	case v.Retirement(from) == nil:
		return fmt.Errorf("profile %s is not being retired", from)
	case v.Recovering():
		return errRecovering
	case v.Paused():
		return errors.New("re-encoding is paused; continue it with objstore admin rebalance resume")
	case m.w.clusterStatus(ctx).rebuilding:
		return errors.New("re-encoding waits for a rebuild")
	}
	return nil
}

// hold returns why no further blob of a profile may start now, or nil.
func (m *mover) hold(ctx context.Context, from erasure.Profile) error {
	if err := m.interruption(ctx, from); err != nil {
		return err
	}
	limit := placement.ReencodeLimit(from, m.w.deps.Source.View().Profile)
	if m.w.clusterStatus(ctx).fillPercent >= limit {
		return fmt.Errorf("re-encoding waits for space, because a drive is at least %d%% full; add drives or delete objects", limit)
	}
	return nil
}

// serveReencode is the handler of wire.MethodReencode. Its reply is that of a move, for each blob.
func (m *mover) serveReencode(ctx context.Context, _ wire.Peer, req []byte) ([]byte, error) {
	blobs, err := decodeReencodeRequest(req)
	if err != nil {
		return nil, err
	}
	if _, err := m.w.drives.Sync(ctx); err != nil { // for the retirement, its buckets and a pause
		return nil, err
	}
	m.w.clusterStatus(ctx) // a slow poll must not use up the time for starting
	reply := moveReply{Results: make([]shardResult, len(blobs))}
	start, stop := context.WithTimeout(ctx, batchStartTime)
	defer stop()
	var wg sync.WaitGroup
	for i := range blobs {
		if err := m.hold(ctx, profileOf(&blobs[i].Blob)); err != nil {
			reply.Results[i] = shardResult{State: shardRefused, Why: err.Error()}
			break
		}
		stream, release := m.admitBlob(start, blobs[i].Blob.Size)
		if stream == nil {
			break
		}
		wg.Go(func() {
			defer release()
			if reply.Results[i] = m.reencode(ctx, stream, &blobs[i]); reply.Results[i].State == shardRefused {
				stop()
			}
		})
	}
	wg.Wait()
	return json.Marshal(reply)
}

// admitBlob waits for the pacer, and for room in the part of the engine's memory that clients
// can spare. It returns nil if ctx ends first.
func (m *mover) admitBlob(ctx context.Context, size int64) (_ *stream, release func()) {
	size = min(size, reencodeSpan, m.w.cfg.ReencodeBytes)
	if m.reencodeRoom.Acquire(ctx, size) != nil {
		return nil, nil
	}
	stream, ok := m.w.pacer.acquire(ctx, classIntact)
	if !ok {
		m.reencodeRoom.Release(size)
		return nil, nil
	}
	return stream, func() {
		stream.release()
		m.reencodeRoom.Release(size)
	}
}

// reencode replaces one blob, at the pace of its stream.
func (m *mover) reencode(ctx context.Context, stream *stream, b *metadata.BlobRef) shardResult {
	left := b.Blob.Size
	err := m.w.deps.Reencode(ctx, b, func(n int64) error {
		stream.charge(n, n, 1)
		left -= n
		stream.yield(ctx, maxReencodePause)
		return m.interruption(ctx, profileOf(&b.Blob))
	})
	if err != nil {
		left = 0 // it is not known to have been read
	}
	stream.charge(left, left, 1)
	switch {
	case err == nil:
		m.w.Metrics.ReencodedBytes.Add(b.Blob.Size)
		m.reencoded.Add(b.Blob.Size)
		m.reencodeRate.total.Add(b.Blob.Size)
	case oerr.Is(err, oerr.NoSuchKey):
	case oerr.Is(err, oerr.NoSuchBucket):
		return shardResult{State: shardFailed, Why: "waiting for the records of a deleted bucket to be dropped"}
	case errors.As(err, new(read.SourceError)):
		return m.diagnose(ctx, b, err)
	default:
		return shardResult{State: shardRefused, Why: oerr.StripOps(err.Error())}
	}
	return shardResult{State: shardMoved}
}

// diagnose checks the shards of a blob that could not be read, and makes repair rows for the bad
// ones. Repair then rebuilds them, or lists the object as lost.
func (m *mover) diagnose(ctx context.Context, b *metadata.BlobRef, cause error) shardResult {
	w := m.w
	var reports []metadata.Report
	bad, unknown := 0, 0
	for i := range uint8(len(b.Blob.Digests)) {
		switch at := w.Locate(ctx, b, i); {
		case at.State == shard.StateOK:
		case at.State == shard.StateMissing, at.State == shard.StateCorrupt, at.Drive != nil && at.Drive.State == cluster.DriveRemoved:
			bad++
			if b.Blob.Missing>>i&1 == 0 {
				reports = append(reports, metadata.Report{Key: b.Key, Version: b.Version, Blob: b.Blob.ID, Index: i})
			}
		default:
			unknown++
		}
	}
	if w.superseded(ctx, b) {
		return shardResult{State: shardMoved}
	}
	if err := w.Report(ctx, b.Bucket, reports); err == nil && bad > int(b.Blob.M) {
		return shardResult{State: shardLost}
	}
	why := oerr.StripOps(cause.Error())
	if unknown > 0 {
		why = "too few of its drives answer"
	}
	// The status shows this text to users who may not list the bucket, so it has no key.
	return shardResult{State: shardFailed, Why: fmt.Sprintf("cannot read blob %s in bucket %s: %s", b.Blob.ID, w.bucketName(b.Bucket), why)}
}
