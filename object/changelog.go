package object

import (
	"context"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

type originKey struct{}

type origin struct {
	metadata.Origin
	putKind metadata.ChangeKind
}

// WithOrigin returns a context whose writes name this origin in the change log. putKind is
// metadata.ChangePost or ChangeCopy if the request is one of those, and otherwise 0.
func WithOrigin(ctx context.Context, o metadata.Origin, putKind metadata.ChangeKind) context.Context {
	return context.WithValue(ctx, originKey{}, &origin{o, putKind})
}

func addOrigin(ctx context.Context, cmd *metadata.Command) {
	if o, ok := ctx.Value(originKey{}).(*origin); ok {
		cmd.SetOrigin(o.Origin, o.putKind)
	}
}

// logCommand proposes a command that may add a subscriber, with what the log must know of the bucket.
func (e *Engine) logCommand(ctx context.Context, bucket string, cmd *metadata.Command) (metadata.Result, error) {
	for retried := false; ; retried = true {
		b, err := e.bucket(ctx, bucket)
		if err != nil {
			return metadata.Result{}, err
		}
		cmd.Log.BucketName = b.Name
		cmd.Log.BucketCreated = b.Created
		cmd.Log.LimitBytes = e.cfg.ChangeLogBytes
		// After NoSuchBucket the router has refreshed the view, where the name may have a new bucket.
		if res, err := e.commandByID(ctx, b.ID, cmd); retried || !oerr.Is(err, oerr.NoSuchBucket) {
			return res, err
		}
	}
}

// SetNotifications replaces a bucket's notification subscribers. It applies to every later write.
func (e *Engine) SetNotifications(ctx context.Context, bucket string, subscribers []metadata.Subscriber) error {
	cmd := &metadata.Command{Op: metadata.OpSetNotifications, Log: metadata.LogCommand{Subscribers: subscribers}}
	_, err := e.logCommand(ctx, bucket, cmd)
	return oerr.Wrap("object.set_notifications", err)
}

// RenewWatch adds or renews the watch at.Name, and returns its ID and the end of the log. If the ID
// is not at.ID, the earlier watch has lapsed. A lifetime of 0 removes the watch.
func (e *Engine) RenewWatch(ctx context.Context, bucket string, at metadata.CursorAdvance, lifetime time.Duration) (id ident.ID, end uint64, err error) {
	cmd := &metadata.Command{Op: metadata.OpRenewWatch, Log: metadata.LogCommand{Advance: at, LifetimeMS: lifetime.Milliseconds()}}
	res, err := e.logCommand(ctx, bucket, cmd)
	return res.Version, res.Seq, oerr.Wrap("object.renew_watch", err)
}

// ChangeLog is the state of a bucket's change log, and the group that has it.
type ChangeLog struct {
	metadata.LogState
	Group ident.Group
	// RecoveryTime is cluster.View.RecoveryTime. Positions are unique only together with it.
	RecoveryTime int64
}

// ChangeLog returns a bucket's change log, with the configurations of its subscribers.
func (e *Engine) ChangeLog(ctx context.Context, bucket string) (ChangeLog, error) {
	const op = "object.change_log"
	ans, err := e.query(ctx, bucket, &metadata.Query{Op: metadata.QueryLog})
	if err != nil {
		return ChangeLog{}, oerr.Wrap(op, err)
	}
	if len(ans.Logs) != 1 {
		return ChangeLog{}, oerr.Errorf(op, oerr.Internal, "the answer has %d logs, expected 1", len(ans.Logs))
	}
	view, span := e.d.Cluster.View(), &ans.Logs[0].Span
	b := view.ByID[span.Bucket]
	if b == nil || span.Sealed {
		return ChangeLog{}, oerr.Errorf(op, oerr.NoSuchBucket, "no bucket %q", bucket)
	}
	return ChangeLog{LogState: ans.Logs[0], Group: b.SpanOf(span.Start).Group, RecoveryTime: view.RecoveryTime()}, nil
}

// Changes returns up to limit changes after a position, and the log's new state; see
// metadata.QueryChanges. It still works after the bucket has been deleted.
func (e *Engine) Changes(ctx context.Context, log *ChangeLog, after uint64, limit int) ([]metadata.Change, metadata.LogState, error) {
	const op = "object.changes"
	ctx, cancel := context.WithTimeout(ctx, e.cfg.MetadataTimeout)
	defer cancel()
	q := log.Query(metadata.QueryChanges)
	q.Position, q.Max = after, limit
	ans, err := e.d.Router.GroupQuery(ctx, log.Group, q)
	if err != nil {
		return nil, metadata.LogState{}, oerr.Wrap(op, err)
	}
	if len(ans.Logs) != 1 {
		return nil, metadata.LogState{}, oerr.Errorf(op, oerr.Internal, "the answer has %d logs, expected 1", len(ans.Logs))
	}
	return ans.Changes, ans.Logs[0], nil
}
