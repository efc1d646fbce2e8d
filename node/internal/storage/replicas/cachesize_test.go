package replicas

import (
	"runtime"
	"testing"

	"objstore/internal/config"
	"objstore/internal/ident"
	"objstore/shard/store"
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
		if shared.blocks == nil || shared.tables == nil || own != (caches{}) || first.EntryCache != 1<<30 || added.EntryCache != 4<<20 || added.OpenTables != minOpenTables {
			t.Errorf("the first drive has %+v, and the added one %+v", first, added)
		}
	}
}

func TestMemtablesAndCompactionsGrowOnlyWithMemoryCoresAndSpace(t *testing.T) {
	const gib, large = 1 << 30, 15 << 40
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for _, tc := range []struct {
		name                           string
		cache, drive, reserve, ballast int64
		cores, stateMiB, compactions   int
	}{
		{"little memory", gib / 2, large, 0, gib, 64, 8, 2},
		{"medium machine", gib, large, 0, gib, 32, 16, 4},
		{"large machine", 2 * gib, large, 0, gib, 64, 32, 8},
		{"upper limit", 20 * gib, large, 0, gib, 64, 32, 8},
		{"few cores", 2 * gib, large, 0, gib, 2, 32, 2},
		{"small drive", 2 * gib, 150 * gib, 0, gib, 64, 8, 2},
		{"unknown drive", 2 * gib, driveSize(t.TempDir() + "/absent"), 0, gib, 64, 8, 2},
		{"small reserve", 2 * gib, large, gib, gib, 64, 8, 2},
		{"small ballast", 2 * gib, large, 0, 16 << 20, 64, 8, 2},
		{"no ballast", 2 * gib, large, 0, ballastSize(t.TempDir()), 64, 8, 2},
	} {
		runtime.GOMAXPROCS(tc.cores)
		s := &config.Settings{MetaCacheBytes: 12 * tc.cache, DriveReserveBytes: tc.reserve}
		l := fitToDrive(hostLimits(s, 12, 0), s, tc.drive, tc.ballast)
		if int(l.StateMemTable>>20) != tc.stateMiB || l.LogMemTable != 2*l.StateMemTable || l.Compactions != tc.compactions {
			t.Errorf("%s: got %+v", tc.name, l)
		}
	}
}

func TestTheBallastSizeIsThatOfTheFormattedDrive(t *testing.T) {
	cfg := store.DriveConfig{ID: 1, Incarnation: 1, UUID: ident.New(), Path: t.TempDir(), Ballast: 1 << 20, SegmentSize: 16 << 20}
	must(t, store.Format(nil, ident.New(), cfg))
	if got := ballastSize(cfg.Path); got != cfg.Ballast {
		t.Errorf("got %d bytes, want %d", got, cfg.Ballast)
	}
}
