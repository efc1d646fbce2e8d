package staged

import "time"

// A fast port needs tens of MiB in flight, but a batch that large would hold its initiator for
// seconds if the client is slow or congested, and could outlast its permit. So an unstaged stream
// starts with Depth chunks, like a staged one, and sizes each later batch from the speed of the one
// before. A batch exceeds Depth chunks only if it is expected to complete within batchTime.
const (
	// MaxBatch is the most work requests in one unstaged batch.
	MaxBatch = 255
	// batchTime is a quarter of the least time that a permit leaves between posting and stopping.
	batchTime = 250 * time.Millisecond
	// safeTime is what a permit must leave for a large batch that could not be repeated if it was stopped.
	safeTime = 3 * time.Second
)

// BatchShare returns the most bytes for a new batch on a port that needs inFlightBytes and is running
// others. Two full batches keep a port busy. More would only lengthen its queues, so concurrent
// batches divide that amount.
func BatchShare(inFlightBytes int64, others int) int64 {
	const fullBatches = 2
	return fullBatches * inFlightBytes / int64(max(others+1, fullBatches))
}

// nextBatch returns the first requests, as many as one batch may carry now, and their bytes.
func (s *Stream) nextBatch(requests []Request, stopAt time.Time) (batch []Request, bytes int64) {
	limit := int64(Depth * s.cfg.Chunk)
	if s.cfg.BatchBytes != nil && (s.cfg.Repeatable || time.Until(stopAt) >= safeTime) {
		limit = max(limit, min(s.paceBytes, s.cfg.BatchBytes()))
	}
	for i, r := range requests {
		if i == MaxBatch || bytes+int64(r.Length) > limit {
			return requests[:i], bytes
		}
		bytes += int64(r.Length)
	}
	return requests, bytes
}

// recordPace notes how long a batch took, including its wait for an initiator.
func (s *Stream) recordPace(bytes int64, took time.Duration, err error) {
	s.paceBytes = 0
	if err == nil {
		s.paceBytes = bytes * int64(batchTime) / int64(max(took, 1))
	}
}
