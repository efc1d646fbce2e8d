package s3rdma

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"objstore/client"
	"objstore/internal/config"
)

// The operations get-each and get-batch read the same set of objects, with a GET for each or with
// one batched GET. Each pass over the set goes through the next gateway.
const costSetObjects = 500

func (r costRow) readsSet() bool { return r.op == "get-each" || r.op == "get-batch" }

// requestsPerPass returns how many requests in a row go through one gateway.
func (r costRow) requestsPerPass() int {
	if r.op == "get-each" {
		return costSetObjects
	}
	return 1
}

// requestBytes returns the body bytes of one request.
func (r costRow) requestBytes() int64 {
	switch r.op {
	case "get-batch":
		return costSetObjects * r.size
	case "get-ranges":
		return costBatchRanges * r.size
	}
	return r.size
}

func (r costRow) setKey(i int) string { return fmt.Sprintf("set-%d-%d", r.size, i%costSetObjects) }

// setRequests returns the requests of a slice, which has as many passes through each gateway.
// Small objects stop short of the volume, which would take minutes.
func (r costRow) setRequests(volume int64) int {
	most := int64(25)
	if r.op == "get-each" {
		most = 3
	}
	passes := max(1, min(most, volume/(costGatewayNodes*costSetObjects*r.size)))
	return int(passes) * costGatewayNodes * r.requestsPerPass()
}

// hasBatches is false for releases before 0.3.
func (p *costPath) hasBatches() bool {
	_, err := p.clients[0].HeadBatch(context.Background(), "bucket", []string{"key"})
	if err != nil {
		p.t.Logf("batches are not measured on %s: %v", p.nodes[0].Binary, err)
	}
	return err == nil
}

// storeSet stores the objects, unless an earlier row has.
func (c costCell) storeSet(body []byte) {
	if _, err := c.path.clients[0].Head(context.Background(), "bucket", c.setKey(0)); err == nil {
		return
	}
	each := costCell{costRow{"get-each", c.size, c.via, 8}, c.path}
	each.allocate(body, each.workers())
	each.run(costSetObjects, false)
}

func (c costCell) getSet(cl *client.Client, buf *client.Buffer) (client.Result, error) {
	entries := make([]client.BatchEntry, costSetObjects)
	for i := range entries {
		entries[i] = client.BatchEntry{Key: c.setKey(i), At: new(i * int(c.size))}
	}
	results, transfer, err := cl.GetBatch(context.Background(), "bucket", entries, buf)
	for _, r := range results {
		err = errors.Join(err, r.Err)
	}
	return transfer, err
}

// batchTable compares each get-batch row with every get-each row of its size and path.
func (res *costResults) batchTable() string {
	var b strings.Builder
	for _, batch := range res.rows {
		for _, each := range res.rows {
			if batch.op != "get-batch" || each.op != "get-each" || batch.size != each.size || batch.via != each.via {
				continue
			}
			batched, single := serverTimes(res.ours[batch]), serverTimes(res.ours[each])
			ratios, micros := quotients(batched, single), 1e6*float64(batch.size)/(1<<30)
			fmt.Fprintf(&b, "| %s | %s | %d | %.0f | %.1f | %.2f | %.2f to %.2f |\n", config.FormatSize(batch.size), batch.via, each.workers(),
				micros*median(single), micros*median(batched), median(ratios), slices.Min(ratios), slices.Max(ratios))
		}
	}
	if b.Len() == 0 {
		return ""
	}
	return fmt.Sprintf("\nBatches of %d objects against single GETs, in µs of server CPU for each object:\n\n", costSetObjects) +
		"| size | path | GETs at once | single | batched | ratio | range |\n" + strings.Repeat("|---", 7) + "|\n" + b.String()
}
