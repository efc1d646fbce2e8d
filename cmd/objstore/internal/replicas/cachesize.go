package replicas

import (
	"objstore/internal/config"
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
