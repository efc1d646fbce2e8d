package s3

import (
	"context"
	"errors"
	"net/http"

	"objstore/blob/read"
	"objstore/internal/edge/batchget"
	"objstore/s3/rdma"
	"objstore/shard"
)

// respond lays the bodies out, and sends them and the manifest.
func (b *batch) respond() (err error) {
	q := b.q
	if !b.Head {
		if b.total, err = batchget.Layout(b.Entries, b.results, b.limit()); err != nil {
			return invalidBatch(err)
		}
	}
	manifest, err := (&batchget.Manifest{Results: b.results}).Encode()
	if err != nil {
		return err
	}
	if err := q.fitsRDMA(b.total); err != nil {
		return err
	}
	switch {
	case b.Head:
	case !q.hasRDMAToken() || q.rdma.declined:
		return b.sendHTTP(manifest)
	default:
		err := b.writeRDMA()
		if refusal, ok := errors.AsType[*rdma.Refusal](err); ok {
			if err = q.declineLate(refusal); err == nil {
				return b.sendHTTP(manifest)
			}
		}
		if err != nil {
			return err
		}
	}
	q.send(http.StatusOK, batchget.ContentTypeManifest, manifest)
	return nil
}

// limit returns the size of the client's buffer. A declined token counts too, so that the layout
// does not depend on the transport.
func (b *batch) limit() int64 {
	limit := int64(batchget.NoLimit)
	if b.Capacity != nil {
		limit = *b.Capacity
	}
	if token, err := rdma.ReadToken(b.q.r.Header); err == nil {
		limit = min(limit, int64(token.Size))
	}
	return limit
}

// writeRDMA writes the bodies to their destinations and ends the transfer. If no entry was
// authorized there is no transfer, and the reply reports 0 bytes.
func (b *batch) writeRDMA() error {
	q, mover := b.q, b.q.rdma.verdict.Mover
	if b.total > 0 {
		if err := mover.Scatter(b.destinations()); err != nil {
			return err
		}
		err := q.writeInTime(func(ctx context.Context) error { return b.opened.WriteRanges(ctx, moverClient(mover), b.ranges) })
		if err != nil {
			return err
		}
	}
	return q.sentRDMA(http.StatusOK, b.total)
}

func (b *batch) destinations() []shard.Destination {
	list := make([]shard.Destination, 0, len(b.ranges))
	for i := range b.results {
		if r := &b.results[i]; r.Length > 0 {
			list = append(list, shard.Destination{Offset: uint64(r.At), Length: uint64(r.Length)})
		}
	}
	return list
}

// sendHTTP sends the manifest and the bodies. An error after the first byte of a body aborts the
// connection.
func (b *batch) sendHTTP(manifest []byte) error {
	q, framed := b.q, batchget.Frame(manifest)
	if b.total == 0 {
		q.send(http.StatusOK, batchget.ContentTypeBodies, framed)
		return nil
	}
	q.w.set("Content-Type", batchget.ContentTypeBodies)
	q.w.set("Content-Length", itoa(int64(len(framed))+b.total))
	return q.sendDownload(http.StatusOK, framed, b.total, func(w read.Client) error {
		return b.opened.WriteRanges(q.ctx(), w, b.ranges)
	})
}
