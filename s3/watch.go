package s3

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"time"

	"objstore/bucket/event"
	"objstore/iam"
	"objstore/iam/policy"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/s3/apierr"
)

const (
	watchCheckPeriod = time.Second // between two authorizations of a stream
	maxPingSeconds   = 60
	// watchStopTime is how long a stream may still write once the server is shutting down.
	watchStopTime = 500 * time.Millisecond
)

// watchStream is the response to ListenBucketNotification, MinIO's call behind mc watch. It has one
// line of JSON for each event, and lines without records as pings.
//
// A client cannot resume a stream, and MinIO's SDKs silently reconnect after one that ends cleanly.
// That would hide the events in between. So the server never ends a stream cleanly: it sends the
// cause as a last line, and aborts the connection.
type watchStream struct {
	q        *request
	watch    *object.Watch
	source   event.Source
	stopping context.Context // see ConfigureServer

	authorized, sent time.Time // when each last happened
}

// watchLine is event.Message, with the cause in a stream's last line.
type watchLine struct {
	Records []event.Record
	Error   *watchError `json:",omitempty"`
}

type watchError struct{ Code, Message string }

func listenBucketNotification(q *request) error {
	filter, ping, err := q.watchParams()
	if err != nil {
		return err
	}
	if q.grant.Presigned {
		return apierr.Errorf(apierr.InvalidRequest, "A presigned URL cannot watch a bucket, because the stream would outlast it. Sign the request's headers.")
	}
	if err := q.authorizeWatch(); err != nil {
		return err
	}
	w, err := q.h.deps.Engine.Watch(q.ctx(), q.bucket, filter.Match)
	if err != nil {
		return explainWatch(err)
	}
	defer w.Close()
	q.w.slot.release()
	s := &watchStream{q: q, watch: w, stopping: serverStopping(q.ctx()), authorized: q.access.arrived,
		source: event.Source{Region: q.h.cfg.Region, Bucket: q.bucket, BucketID: w.Bucket.ID, BucketCreated: w.Bucket.Created,
			RecoveryTime: w.RecoveryTime}}
	if !q.anonymous() && len(w.Bucket.Owner) == len(iam.RootID) { // the oldest buckets name an access key
		s.source.Owner = w.Bucket.Owner
	}
	return s.serve(ping)
}

func (q *request) watchParams() (filter event.Filter, ping time.Duration, err error) {
	var names []string
	for _, p := range q.query {
		// mc mirror --watch also asks for these two, which are about other buckets.
		if p.Name == "events" && p.Value != "s3:BucketCreated:*" && p.Value != "s3:BucketRemoved:*" {
			names = append(names, p.Value)
		}
	}
	if filter, err = event.NewFilter(names, q.query.Get("prefix"), q.query.Get("suffix")); err != nil {
		return filter, 0, apierr.Errorf(apierr.InvalidArgument, "Cannot watch the bucket: %v.", err)
	}
	seconds, err := strconv.Atoi(cmp.Or(q.query.Get("ping"), "10"))
	if err != nil || seconds < 1 {
		return filter, 0, apierr.Errorf(apierr.InvalidArgument, "The parameter ping must be a number of seconds, at least 1.")
	}
	return filter, time.Duration(min(seconds, maxPingSeconds)) * time.Second, nil
}

// authorizeWatch also honors a Deny of listing. Events name keys, and a policy that allows s3:*
// but hides the listing was not meant to reveal them.
func (q *request) authorizeWatch() error {
	q.access.budget = policy.Budget{}
	if err := q.require(q.ownPermission(q.op.action)); err != nil {
		return err
	}
	list := q.ownPermission("s3:ListBucket")
	list.implied = true
	return q.require(list)
}

// explainWatch keeps the engine's cause, which a 503 otherwise leaves out.
func explainWatch(err error) error {
	if oerr.Is(err, oerr.Busy) || oerr.Is(err, oerr.Unavailable) {
		return &apierr.Error{Code: apierr.From(err).Code, Detail: "Cannot watch the bucket: " + oerr.Message(err) + ".", Err: err}
	}
	return err
}

func (s *watchStream) serve(ping time.Duration) error {
	w := s.q.w
	w.set("Content-Type", "application/x-ndjson")
	w.set("Cache-Control", "no-store")
	w.set("X-Accel-Buffering", "no") // for nginx
	w.set("Connection", "close")
	w.WriteHeader(http.StatusOK)

	ctx, cancel := context.WithCancel(s.q.ctx())
	defer cancel()
	interrupted := make(chan struct{})
	disarm := context.AfterFunc(s.stopping, func() {
		defer close(interrupted)
		cancel()
		_ = w.rc.SetWriteDeadline(time.Now().Add(watchStopTime)) // a write may be blocked
	})
	defer func() {
		if !disarm() {
			<-interrupted
		}
	}()

	err := s.relay(ctx, ping)
	if s.q.ctx().Err() != nil && w.err == nil {
		return nil // the client has left, as every watcher does in the end
	}
	e := apierr.From(err)
	_ = cmp.Or(s.write(watchLine{[]event.Record{}, &watchError{e.Code.String(), e.Text()}}), s.flush()) // the abort follows anyway
	return err
}

// relay sends events and pings until the stream must end, and returns why.
func (s *watchStream) relay(ctx context.Context, ping time.Duration) error {
	for {
		if err := s.check(); err != nil {
			return err
		}
		if time.Since(s.sent) >= ping {
			if err := cmp.Or(s.write(watchLine{Records: []event.Record{}}), s.flush()); err != nil {
				return err
			}
		}
		wait, cancel := context.WithDeadline(ctx, s.authorized.Add(watchCheckPeriod))
		changes, err := s.watch.Next(wait)
		cancel()
		if err != nil {
			return explainWatch(err)
		}
		if err := s.send(changes); err != nil {
			return err
		}
	}
}

func (s *watchStream) send(changes []metadata.Change) error {
	for i := range changes {
		if err := s.check(); err != nil { // the client may have taken long over the previous event
			return err
		}
		r := s.source.Record(&changes[i], "watch")
		// Unlike receivers of S3's messages, mc expects this prefix, and does not decode the key.
		r.EventName, r.S3.Object.Key = "s3:"+r.EventName, changes[i].Key
		if s.q.anonymous() { // a public bucket does not publish who writes to it
			r.UserIdentity.PrincipalID, r.RequestParameters.SourceIPAddress = "", ""
		}
		if err := s.write(watchLine{Records: []event.Record{r}}); err != nil {
			return err
		}
	}
	return s.flush()
}

// check reports why the stream may not go on, or nil.
func (s *watchStream) check() error {
	q := s.q
	if s.stopping.Err() != nil {
		return apierr.Errorf(apierr.ServiceUnavailable, "The node is shutting down. Watch through another node.")
	}
	if q.ctx().Err() != nil || time.Since(s.authorized) < watchCheckPeriod {
		return q.ctx().Err()
	}
	s.authorized = time.Now()
	if !q.anonymous() && !q.h.deps.Authority.StillValid(q.grant.Identity) {
		const cause = "the credentials were revoked or have expired"
		q.access.denials.add(&q.access.subject, oerr.Errorf("s3.watch", oerr.PermissionDenied, cause))
		return apierr.Errorf(apierr.AccessDenied, "Access Denied: %s.", cause)
	}
	// A deleted bucket takes its policy and its owner's rights along, but its last events are still due.
	if err := q.authorizeWatch(); err != nil && !s.watch.BucketDeleted() {
		return err
	}
	return nil
}

// write gives the client the idle time for each line. The minimum rate of other responses does not
// apply, because a stream is mostly silent.
func (s *watchStream) write(line watchLine) error {
	text, err := json.Marshal(line)
	if err != nil {
		return err
	}
	w := s.q.w
	s.sent = time.Now()
	_ = w.rc.SetWriteDeadline(s.sent.Add(w.idle))
	if s.stopping.Err() != nil { // only now, or the line above could undo the shutdown's deadline
		_ = w.rc.SetWriteDeadline(s.sent.Add(watchStopTime))
	}
	_, err = w.pass(append(text, '\n'))
	return w.note(err)
}

func (s *watchStream) flush() error { return s.q.w.note(s.q.w.rc.Flush()) }
