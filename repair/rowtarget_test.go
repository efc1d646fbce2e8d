package repair

import (
	"testing"
	"time"

	"objstore/metadata"
	"objstore/shard/shardtest"
)

func TestATargetStartsTheRowWithTheLeastParityFirstAndLostRowsLast(t *testing.T) {
	oneStream := func(c *Config) { c.Concurrency = 1 }
	inBubble(t, options{config: oneStream}, func(h *harness) {
		h.put("key", small)
		row := func(missing uint32, lost bool) *job {
			j := &job{group: 1, row: metadata.RepairRow{Blob: *h.blob("key"), Lost: lost}}
			j.row.Blob.Missing = missing
			return j
		}
		jobs := []*job{row(0b111, true), row(0b1, false), row(0b11, false)}
		// Each request has time for one row.
		h.nodes.SetFault(shardtest.Delay(batchStartTime+time.Second, shardtest.OpStat))
		for last := len(jobs) - 1; last >= 0; last-- {
			results := h.w.repairRows(h.t.Context(), jobs[:last+1])
			if results[last].State != shardMoved {
				t.Errorf("row %d did not go first: %+v", last, results)
			}
		}
	})
}
