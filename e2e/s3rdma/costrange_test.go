package s3rdma

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"

	"objstore/client"
	"objstore/internal/config"
	"objstore/internal/test/benchprobe"
)

// The operations get-range and get-ranges read unaligned ranges of one large object, as Parquet and
// safetensors readers do. The first sends a GET for each range, and the second sends batches.
const (
	costRangeObject = 64 << 20
	costBatchRanges = 32
	costRangeKey    = "ranges"
)

func (r costRow) readsRanges() bool { return strings.HasPrefix(r.op, "get-range") }

// rangeRequests returns the requests of a slice. A range counts as at least 256 KiB of the volume.
func (r costRow) rangeRequests(volume int64) int {
	return max(costGatewayNodes, int(volume/max(r.size, 256<<10)/(r.requestBytes()/r.size)))
}

// storeRangeObject stores the object, unless an earlier row has.
func (c costCell) storeRangeObject() {
	p, cl := c.path, c.path.clients[0]
	if _, err := cl.Head(context.Background(), "bucket", costRangeKey); err != nil {
		_, err = cl.Put(context.Background(), "bucket", costRangeKey, p.buffer(cl, costRangeObject), costRangeObject)
		p.check(err)
	}
}

// getRanges sends request i, which has the same ranges on every path.
func (c costCell) getRanges(i int, cl *client.Client, buf *client.Buffer) (client.Result, error) {
	if c.size > costRangeObject {
		return client.Result{}, fmt.Errorf("expected a range of at most %d bytes", costRangeObject)
	}
	r := rand.New(rand.NewPCG(uint64(i), 1))
	offset := func() int64 { return r.Int64N(costRangeObject - c.size + 1) }
	if c.op == "get-range" {
		return cl.Get(context.Background(), "bucket", costRangeKey, buf, offset(), c.size)
	}
	entries := make([]client.BatchEntry, costBatchRanges)
	for i := range entries {
		entries[i] = client.BatchEntry{Key: costRangeKey, Offset: offset(), Length: c.size, At: new(i * int(c.size))}
	}
	results, transfer, err := cl.GetBatch(context.Background(), "bucket", entries, buf)
	for _, r := range results {
		err = errors.Join(err, r.Err)
	}
	return transfer, err
}

// rangeTable compares each row of ranges that has RDMA between nodes with the same row without it.
func (res *costResults) rangeTable() string {
	var b strings.Builder
	for _, row := range res.rows {
		edge, isOn := strings.CutSuffix(row.via, "-rdma")
		on := serverTimes(res.ours[row])
		off := serverTimes(res.ours[costRow{row.op, row.size, edge + "-tcp", row.streams}])
		if !row.readsRanges() || !isOn || len(off) == 0 {
			continue
		}
		ratios, micros := quotients(on, off), 1e6*float64(row.size)/(1<<30)
		fmt.Fprintf(&b, "| %s | %s | %s | %.0f | %.0f | %.2f | %s |\n", row.op, config.FormatSize(row.size), edge,
			micros*median(off), micros*median(on), median(ratios), benchprobe.Interval(ratios))
	}
	if b.Len() == 0 {
		return ""
	}
	return "\nRanges with RDMA between nodes off and on, in µs of server CPU for each range:\n\n" +
		"| op | size | client | off | on | ratio | 95 % interval |\n" + strings.Repeat("|---", 7) + "|\n" + b.String()
}
