package node

import (
	"testing"

	"objstore/internal/config"
)

func TestCachesAndOpenTablesAreDividedAmongTheDrives(t *testing.T) {
	for _, tc := range []struct {
		cacheMiB           int64
		drives, files      int
		blockMiB, indexMiB int64
		tables             int
	}{
		{cacheMiB: 8, drives: 4, files: 1024, blockMiB: 8, indexMiB: 8, tables: 512},
		{cacheMiB: 64, drives: 1, files: 1 << 20, blockMiB: 16, indexMiB: 8, tables: 8192},
		{cacheMiB: 24 << 10, drives: 12, files: 1 << 20, blockMiB: 512, indexMiB: 128, tables: 5461},
	} {
		s := &config.Settings{MetaCacheBytes: tc.cacheMiB << 20}
		l, index := hostLimits(s, tc.drives, tc.files), indexCacheBytes(s, tc.drives)
		if l.BlockCache>>20 != tc.blockMiB || index>>20 != tc.indexMiB || l.OpenTables != tc.tables {
			t.Errorf("%+v: got %d MiB, %d MiB and %d tables", tc, l.BlockCache>>20, index>>20, l.OpenTables)
		}
	}
}
