package replicas

import (
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"objstore/internal/config"
	"objstore/internal/ident"
	"objstore/metadata/host"
)

// The metadata stores keep tables open up to 1/tableFileShare of RLIMIT_NOFILE. Each open table also takes some
// memory, which maxOpenTables bounds for one drive.
const (
	tableFileShare = 16
	minOpenTables  = 512
	maxOpenTables  = 8192
)

// hostLimits returns one drive's share of the metadata cache and of the open file limit.
func hostLimits(s *config.Settings, drives, openFiles int) host.Limits {
	cache := s.MetaCacheBytes / int64(drives)
	return host.Limits{
		LogKeepEntries: uint64(s.MetaLogEntries),
		BlockCache:     max(cache/4, 8<<20),
		EntryCache:     max(cache/8, 4<<20),
		OpenTables:     min(max(openFiles/tableFileShare/drives, minOpenTables), maxOpenTables),
	}
}

// memoryFor returns a drive's limits and its shared cache. Pebble takes memtables out of the cache, which cannot grow, so a drive
// that is added while the node runs gets no shared cache (nil), and the smallest limits.
func (h *Hosts) memoryFor(id ident.Drive) (host.Limits, *pebble.Cache) {
	h.tableMu.Lock()
	defer h.tableMu.Unlock()
	if !slices.Contains(h.sharing, id) {
		if len(h.sharing) == h.cfg.Drives {
			return hostLimits(&config.Settings{MetaLogEntries: h.cfg.Settings.MetaLogEntries}, 1, 0), nil
		}
		h.sharing = append(h.sharing, id)
	}
	return h.limits, h.cache
}
