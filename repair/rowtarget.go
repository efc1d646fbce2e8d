package repair

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"

	"objstore/blob"
	"objstore/internal/wire"
)

// serveRows is the handler of wire.MethodRepairShards.
func (w *Worker) serveRows(ctx context.Context, _ wire.Peer, req []byte) ([]byte, error) {
	epoch, jobs, err := decodeRowsRequest(req)
	if err != nil {
		return nil, err
	}
	if w.deps.Source.View().Epoch < epoch {
		if _, err := w.drives.Sync(ctx); err != nil {
			return nil, err
		}
	}
	return json.Marshal(moveReply{Results: w.repairRows(ctx, jobs)})
}

// repairRows works on the rows that get a stream within batchStartTime, and returns a result for each row.
func (w *Worker) repairRows(ctx context.Context, jobs []*job) []shardResult {
	results := make([]shardResult, len(jobs))
	start, cancel := context.WithTimeout(ctx, batchStartTime)
	defer cancel()
	var wg sync.WaitGroup
	// The leader's order ignores failed drives, and a row that waits holds up those behind it.
	order, classes := make([]int, len(jobs)), make([]int32, len(jobs))
	for i, j := range jobs {
		order[i] = i
		classes[i] = w.rowClass(&j.row)
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(classes[a], classes[b]) })
	for _, i := range order {
		stream, ok := w.pacer.acquire(start, classes[i])
		if !ok {
			break
		}
		wg.Go(func() {
			defer stream.release()
			results[i] = w.repairRow(ctx, stream, jobs[i])
		})
	}
	wg.Wait()
	return results
}

// repairRow brings one shard back.
func (w *Worker) repairRow(ctx context.Context, stream *stream, j *job) shardResult {
	result := shardResult{State: shardFailed}
	err := w.tryRow(ctx, stream, j, &result)
	if blob.IsStale(err) {
		w.refresh(ctx)
	}
	if result.State != shardLost && !j.row.Lost && !expected(err) {
		w.failed(ctx, fmt.Sprintf("shard %s.%d", j.row.Blob.ID, j.row.Index), err)
	}
	return result
}
