package replicas

import (
	"testing"

	"objstore/internal/config"
)

func TestCachesAndOpenTablesAreDividedAmongTheDrives(t *testing.T) {
	for _, tc := range []struct {
		cacheMiB      int64
		drives, files int
		blockMiB      int64
		tables        int
	}{
		{cacheMiB: 8, drives: 4, files: 1024, blockMiB: 8, tables: 512},
		{cacheMiB: 64, drives: 1, files: 1 << 20, blockMiB: 16, tables: 8192},
		{cacheMiB: 24 << 10, drives: 12, files: 1 << 20, blockMiB: 512, tables: 5461},
	} {
		s := &config.Settings{MetaCacheBytes: tc.cacheMiB << 20}
		l := hostLimits(s, tc.drives, tc.files)
		if l.BlockCache>>20 != tc.blockMiB || l.OpenTables != tc.tables {
			t.Errorf("%+v: got %d MiB and %d tables", tc, l.BlockCache>>20, l.OpenTables)
		}
	}
}

func TestAnAddedDriveTakesNothingFromTheSharedCache(t *testing.T) {
	h := New(Config{Settings: &config.Settings{MetaCacheBytes: 8 << 30}, Drives: 1, OpenFiles: 1 << 20})
	defer h.Release()
	for range 2 {
		first, shared := h.memoryFor(1)
		added, own := h.memoryFor(2)
		if shared == nil || own != nil || first.EntryCache != 1<<30 || added.EntryCache != 4<<20 || added.OpenTables != minOpenTables {
			t.Errorf("the first drive has %+v, and the added one %+v", first, added)
		}
	}
}
