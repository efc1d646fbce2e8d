package host

import (
	"slices"

	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// recordOverhead estimates the bytes that a decoded record needs in addition to its encoding.
const recordOverhead = 384

// usualRecords is the room that a decoded batch gets at first. Most batches have fewer records.
const usualRecords = 4

// inBatch is a decoded batch of messages, or the part of it that is addressed to one host.
type inBatch struct {
	from        ident.Node
	nowMS       int64 // the sender's clock
	records     []record
	wireBytes   int // encoded size of the header and the records
	sharedBytes int // encoded size of other hosts' records, which stay in memory because all records point into one buffer
}

// memory returns what the batch counts against Limits.QueueBytes.
func (b *inBatch) memory() int { return b.wireBytes + b.sharedBytes + len(b.records)*recordOverhead }

// decodeBatch decodes a copy of data. A batch with a malformed record is rejected as a whole.
func decodeBatch(data []byte) (inBatch, error) {
	r, err := readBatch(slices.Clone(data))
	b := inBatch{from: r.from, nowMS: r.nowMS, wireBytes: len(data), records: make([]record, 0, usualRecords)}
	for err == nil && r.more() {
		var rec record
		rec, err = r.next()
		b.records = append(b.records, rec)
	}
	if err != nil {
		return inBatch{}, err
	}
	return b, nil
}

// Deliver decodes a batch of messages once, and queues each message at the host that runs its replica. Messages for
// other replicas are dropped. The caller may reuse data afterwards. If a host's queue is full, that host loses its
// messages, the others still get theirs, and the error is oerr.Busy. Failed hosts are left out.
func Deliver(hosts []*Host, data []byte) error {
	b, err := decodeBatch(data)
	if err != nil {
		return err
	}
	for _, h := range hosts {
		if h.failure() != nil {
			continue
		}
		// A host without messages still gets the header, because the clock rule needs the clocks of all peers. That can
		// wait for its next tick.
		part := b.addressedTo(h)
		if !h.in.batch(&h.cfg, part) {
			h.metrics.rejected.Add(1)
			err = oerr.Errorf("host.raft", oerr.Busy, "%d bytes of messages wait already", h.cfg.Limits.QueueBytes)
		} else if len(part.records) > 0 {
			retry.Signal(h.wake)
		}
	}
	return err
}

// addressedTo returns the part of b that is for the replicas of h.
func (b *inBatch) addressedTo(h *Host) inBatch {
	part := inBatch{from: b.from, nowMS: b.nowMS, wireBytes: batchHeader}
	for _, rec := range b.records {
		to := rec.hash.to
		if rec.msg != nil {
			to = rec.msg.GetTo()
		}
		if r := h.replica(rec.group); r != nil && r.id == to {
			part.records = append(part.records, rec)
			part.wireBytes += rec.size
		}
	}
	if len(part.records) > 0 {
		part.sharedBytes = b.wireBytes - part.wireBytes
	}
	return part
}
