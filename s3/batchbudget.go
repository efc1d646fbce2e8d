package s3

import (
	"io"
	"time"

	"objstore/internal/batchget"
	"objstore/s3/apierr"
)

// The engine admits the entries of a batched GET that it looks up. The batch itself holds memory
// for the text that the engine never sees: a long request, or the messages of refused entries.
const (
	batchTextCopies = 4       // the body, its keys, and the keys again in messages and in the manifest
	refusalBytes    = 1 << 10 // a refused entry's error and result

	smallBatchText = 256 << 10
	batchTextTime  = 5 * time.Second // for a longer request to arrive
)

// readBatchText reads the body. A long one holds memory before any key is authorized, so it may
// not arrive as slowly as an upload.
func (q *request) readBatchText(p *payload) ([]byte, error) {
	if bytes := batchTextCopies * p.length; bytes > slotBytes { // it cannot wait for more later
		if err := q.hold(bytes + batchget.MaxEntries*refusalBytes); err != nil {
			return nil, err
		}
	}
	if p.length <= smallBatchText {
		return io.ReadAll(p.tee())
	}
	timeout := time.AfterFunc(batchTextTime, p.cut)
	text, err := io.ReadAll(p.tee())
	if !timeout.Stop() {
		return nil, apierr.Errorf(apierr.RequestTimeout,
			"A batch of more than %d KiB of JSON must arrive within %v. Split it.", smallBatchText>>10, batchTextTime)
	}
	return text, err
}

// holdRefusals holds memory for the refused entries, and returns what readBatchText took for the
// others. A data loader has hundreds of full batches open, and none of their entries is refused.
func (q *request) holdRefusals(refused int) error {
	bytes := int64(refused) * refusalBytes
	q.shrink(batchTextCopies*q.body.n + bytes)
	return q.hold(bytes)
}
