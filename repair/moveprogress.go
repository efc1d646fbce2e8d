package repair

import "objstore/erasure"

// MoveProgress describes the unfinished moves of the whole cluster, as the leaders of the metadata groups report them.
type MoveProgress struct {
	DoneBytes      int64          // of shards that are on their targets
	TotalBytes     int64          // including DoneBytes; an estimate until Counted
	Counted        bool           // every group has answered and has counted its shards
	BytesPerSecond int64          // recent rate
	Waiting        []string       // why moves do not advance, one sentence each
	Profiles       []ProfileUsage // empty while every placement group has the default profile
}

// ProfileUsage is how much data is stored with one erasure profile.
type ProfileUsage struct {
	Profile      erasure.Profile
	Blobs, Bytes int64 // Bytes excludes parity
}
