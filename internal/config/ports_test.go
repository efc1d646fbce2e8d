package config

import (
	"strings"
	"testing"
)

func TestLimitsOnClientsGrowWithSpareMemoryAndAreInThePlan(t *testing.T) {
	for _, c := range []struct {
		memory             int64
		env                string
		connections        int
		budgetMiB, heapMiB int64
	}{
		{gib, "", 2048, 64, 494},
		{2 * gib, "", 3413, 64, 464 + 64 + 48 + 128 + 160},
		{2 * gib, "OBJ_CONSOLE=off", 3413, 64, 464 + 64 + 128 + 160},
		{3 * gib, "", 4096, 64, 928},
		{16 * gib, "", 12288, 64 + 768, 928 + 2*768},
		{512 * gib, "", 47786, 64 + 4096, 928 + 2*4096},
		{512 * gib, "OBJ_MEMORY_LIMIT_BYTES=3GiB", 4096, 64, 3072},
		{512 * gib, "OBJ_MEMORY_LIMIT_BYTES=208MiB", 2048, 34, 208},
		{512 * gib, "OBJ_MEMORY_LIMIT_BYTES=64MiB", 2048, 16, 64},
	} {
		s := derive(t, server(c.memory, 2, 1), strings.Fields(c.env)...)
		connections := s.MaxS3Connections()
		budget := s.RequestBudgetBytes() / mib
		heap := s.MemoryLimitBytes / mib
		if connections != c.connections || budget != c.budgetMiB || heap != c.heapMiB {
			t.Errorf("%d connections, a budget of %d MiB and a heap of %d MiB; want %+v", connections, budget, heap, c)
		}
	}
}
