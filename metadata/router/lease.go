package router

import (
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/metadata/host"
)

// isClientRead reports whether a leader lease may answer a query that names its bucket.
//
// A lease rests on the leader's clock. If that clock stops, the worst result must be a stale answer
// to a client, never a deleted shard or key. So only the lookups and listings of S3 requests use the
// lease. Background work asks by a bucket's ID or by group, and always gets a round.
func isClientRead(op metadata.QueryOp) bool {
	switch op {
	case metadata.QueryGet, metadata.QueryGetSelected, metadata.QueryGetVersion, metadata.QueryGetMany,
		metadata.QueryList, metadata.QueryVersions, metadata.QueryUploads, metadata.QueryUpload, metadata.QueryParts:
		return true
	}
	return false
}

// leaseHolder returns the local host that holds g's leader lease and what it has applied, or nil.
func leaseHolder(replicas []host.API, g ident.Group) (host.API, uint64) {
	for _, h := range replicas {
		if index, ok := h.LeasedIndex(g); ok {
			return h, index
		}
	}
	return nil, 0
}
