package config

import "testing"

func TestDefaultPlacementMemoryTakesOnlyWhatMemlockLeaves(t *testing.T) {
	large := server(512*gib, 64, 12, 400, 400)
	for limit := 64 * kib; limit < 64*gib; limit += limit / 7 {
		m := withMemlock(large, limit)
		auto, off := derive(t, m), derive(t, m, "OBJ_S3_RDMA_DIRECT=off")
		size, additional := auto.PlacementBytes()
		pinned := newPlan(auto).pinnedBytes() + 4*additional
		if auto.S3RDMABufferBytes != off.S3RDMABufferBytes || size != additional || (size > 0 && pinned > limit) {
			t.Fatalf("memlock %d: %d bytes of staging, %d for placement, %d pinned", limit, auto.S3RDMABufferBytes, size, pinned)
		}
	}
	for value, want := range map[string][2]int64{"auto": {512 * mib, 512 * mib}, "true": {gib, 0}, "0": {}} {
		if size, additional := derive(t, large, "OBJ_S3_RDMA_DIRECT="+value).PlacementBytes(); [2]int64{size, additional} != want {
			t.Errorf("%s: %d bytes, %d of them additional, expected %d", value, size, additional, want)
		}
	}
}
