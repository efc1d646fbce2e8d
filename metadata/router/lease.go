package router

import (
	"context"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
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

// leasingHost is what *host.Host offers beyond host.API, which is frozen.
type leasingHost interface {
	LeasedIndex(g ident.Group) (applied uint64, ok bool)
}

// leaseHolder returns the local host that holds g's leader lease and what it has applied, or nil.
func leaseHolder(replicas []host.API, g ident.Group) (host.API, uint64) {
	for _, h := range replicas {
		leasing, ok := h.(leasingHost)
		if !ok {
			continue
		}
		if index, ok := leasing.LeasedIndex(g); ok {
			return h, index
		}
	}
	return nil, 0
}

// queryMethods lists the methods that can carry a query, from the newest to the oldest.
func queryMethods(mayLease bool) []wire.Method {
	if mayLease {
		return []wire.Method{wire.MethodQueryLeased, wire.MethodQueryAt, wire.MethodQuery}
	}
	return []wire.Method{wire.MethodQueryAt, wire.MethodQuery}
}

// callQuery sends a query by the newest method that the node's release has.
func (r *Router) callQuery(ctx context.Context, node ident.Node, query []byte, mayLease bool) (reply []byte, method wire.Method, err error) {
	for _, method = range queryMethods(mayLease) {
		reply, err = r.deps.Caller.Call(ctx, node, method, query)
		if !oerr.Is(err, oerr.NotImplemented) {
			break
		}
	}
	return reply, method, err
}
