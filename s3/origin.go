package s3

import (
	"context"

	"objstore/bucket/event"
	"objstore/internal/edge/forwarded"
	"objstore/metadata"
	"objstore/object"
)

// replicaHeader marks a write by another store's replication, so that it is not sent back there.
const replicaHeader = "X-Amz-Objstore-Replica"

// writeCtx is ctx for a call that changes an object. It names the request in the bucket's change
// log, and is safe for concurrent use.
func (q *request) writeCtx() context.Context { return q.writeCtxAs(0) }

// writeCtxAs is writeCtx for a copy or a form upload, which the engine stores like any other object.
func (q *request) writeCtxAs(kind metadata.ChangeKind) context.Context {
	origin := metadata.Origin{RequestID: q.id, Replica: q.r.Header[replicaHeader] != nil}
	if origin.Replica && q.op.name == "PutObject" && event.ImitatesProbe(q.key, q.r.Header.Get("Content-Md5")) {
		origin.Replica = false
	}
	if addr := forwarded.Of(q.r).Addr; addr.IsValid() {
		origin.Address = addr.String()
	}
	if q.grant != nil && q.grant.Identity != nil {
		origin.Caller = q.grant.Identity.Name
	}
	return object.WithOrigin(q.ctx(), origin, kind)
}
