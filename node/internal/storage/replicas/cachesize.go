package replicas

import (
	"cmp"
	"os"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"objstore/internal/config"
	"objstore/internal/ident"
	"objstore/metadata/host"
)

// The metadata stores keep tables open up to 1/tableFileShare of RLIMIT_NOFILE. Each open table also takes some
// memory, which maxOpenTables bounds for one drive's share.
const (
	tableFileShare = 16
	minOpenTables  = 512
	maxOpenTables  = 8192
)

// Memtables and compactions grow in steps. Each step needs memory, and space for the flushes and
// compactions that are under way when the drive fills up: up to 96 MiB of memtables, and their log.
const (
	maxWriteScale      = 4
	cachePerStep       = 512 << 20 // of one drive's share of OBJ_META_CACHE_BYTES
	reservePerStep     = 4 << 30
	ballastPerStep     = 256 << 20
	logMemTableStep    = 16 << 20
	stateMemTableStep  = 8 << 20
	logKeepStep        = 1 << 30 // of one group; the host keeps less on a drive that fills up
	compactionsPerStep = 2
	coresPerCompaction = 4
)

// withWriteScale returns l with the memtables, compactions and log size of that many steps.
func withWriteScale(l host.Limits, steps int64) host.Limits {
	steps = min(max(steps, 1), maxWriteScale)
	l.LogMemTable, l.StateMemTable = uint64(steps)*logMemTableStep, uint64(steps)*stateMemTableStep
	l.LogKeepBytes = uint64(steps) * logKeepStep
	l.Compactions = max(min(int(steps)*compactionsPerStep, runtime.GOMAXPROCS(0)/coresPerCompaction), compactionsPerStep)
	return l
}

// fitToDrive lowers l to the steps that a drive of this size and ballast has space for.
func fitToDrive(l host.Limits, s *config.Settings, driveBytes, ballastBytes int64) host.Limits {
	reserve := driveBytes / 20 // the default, on drives that are large enough to matter
	reserve = min(reserve, cmp.Or(s.DriveReserveBytes, reserve))
	steps := min(int64(l.StateMemTable/stateMemTableStep), reserve/reservePerStep, ballastBytes/ballastPerStep)
	return withWriteScale(l, steps)
}

// driveSize returns the bytes of the file system that holds dir. An unknown size counts as small.
func driveSize(dir string) int64 {
	usage, err := vfs.Default.GetDiskUsage(dir)
	if err != nil {
		return 0
	}
	return int64(usage.TotalBytes)
}

// ballastSize returns the bytes of the ballast file in dir, or 0 if it is released or unreadable.
// The size was fixed when the drive was formatted, so it may differ from the current setting.
func ballastSize(dir string) int64 {
	info, err := os.Stat(filepath.Join(dir, "ballast"))
	if err != nil {
		return 0
	}
	return info.Size()
}

// hostLimits returns one drive's share of the metadata cache and of the open file limit.
//
// With the shard index's cache, these caches take 7/16 of OBJ_META_CACHE_BYTES, and larger
// memtables add at most 7 %. The rest of the setting's allowance in Go's memory limit is room for
// garbage. At the least, a drive needs 76 MiB: 48 for the memtables of its two metadata stores, 12
// for these caches and 16 for its shard index.
func hostLimits(s *config.Settings, drives, openFiles int) host.Limits {
	cache := s.MetaCacheBytes / int64(drives)
	return withWriteScale(host.Limits{
		LogKeepEntries: uint64(s.MetaLogEntries),
		BlockCache:     max(cache/4, 8<<20),
		EntryCache:     max(cache/8, 4<<20),
		OpenTables:     min(max(openFiles/tableFileShare/drives, minOpenTables), maxOpenTables),
	}, cache/cachePerStep)
}

// caches are shared by a node's hosts, so that one large group can use what the others leave.
type caches struct {
	blocks *pebble.Cache
	tables *pebble.FileCache
}

func (c caches) release() {
	c.tables.Unref()
	c.blocks.Unref()
}

// memoryFor returns a drive's limits and its shared caches. Pebble takes memtables out of the cache, which cannot grow, so a drive
// that is added while the node runs gets no shared caches (nil), and the smallest limits.
func (h *Hosts) memoryFor(id ident.Drive) (host.Limits, caches) {
	h.tableMu.Lock()
	defer h.tableMu.Unlock()
	if !slices.Contains(h.sharing, id) {
		if len(h.sharing) == h.cfg.Drives {
			return hostLimits(&config.Settings{MetaLogEntries: h.cfg.Settings.MetaLogEntries}, 1, 0), caches{}
		}
		h.sharing = append(h.sharing, id)
	}
	return h.limits, h.caches
}
