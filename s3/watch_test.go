package s3

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"objstore/bucket/event"
	"objstore/iam"
	"objstore/iam/iamtest"
	"objstore/internal/test/patience"
	"objstore/metadata"
	"objstore/s3/auth/authtest"
)

const (
	watchAction = "s3:ListenBucketNotification"
	watchAll    = "GET /bucket?events=s3:ObjectCreated:*&events=s3:ObjectRemoved:*&events=s3:ObjectAccessed:*"
)

type watchClient struct {
	t     testing.TB
	lines *json.Decoder
}

func (s *teamServer) watch(who *iam.Identity, params string) watchClient {
	s.t.Helper()
	return s.watchWith(s.Client(), s.build(who, watchAll+params, ""))
}

func (s *teamServer) watchWith(client *http.Client, r *http.Request) watchClient {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience.Limit)
	s.t.Cleanup(cancel)
	resp, err := client.Do(r.WithContext(ctx))
	s.check(nil, err)
	s.t.Cleanup(func() { resp.Body.Close() })
	w := watchClient{s.t, json.NewDecoder(resp.Body)}
	w.isPinged()
	return w
}

func (w watchClient) next(skipPings bool) (line watchLine) {
	w.t.Helper()
	for {
		if err := w.lines.Decode(&line); err != nil {
			w.t.Fatal(err)
		}
		if !skipPings || len(line.Records) > 0 || line.Error != nil {
			return line
		}
	}
}

func (w watchClient) isPinged() {
	w.t.Helper()
	if line := w.next(false); line.Records == nil || len(line.Records) > 0 || line.Error != nil {
		w.t.Fatalf("not a ping: %+v, %v", line.Records, line.Error)
	}
}

func (w watchClient) sees(name, key string) event.Record {
	w.t.Helper()
	line := w.next(true)
	if len(line.Records) != 1 || line.Records[0].EventName != name || line.Records[0].S3.Object.Key != key {
		w.t.Fatalf("want %s %s: %+v, %v", name, key, line.Records, line.Error)
	}
	return line.Records[0]
}

func (w watchClient) ends(code string) {
	w.t.Helper()
	line := w.next(true)
	if err := w.lines.Decode(new(any)); line.Error == nil || line.Error.Code != code || !errors.Is(err, io.ErrUnexpectedEOF) {
		w.t.Fatalf("want %s and an abort: %+v, %v, and then %v", code, line.Records, line.Error, err)
	}
}

func TestWatchersGetFilteredEventsAndPingsAndHoldNoSlot(t *testing.T) {
	t.Parallel()
	s := startTeamWith(t, Config{MaxRequests: 1}, iamtest.Options{})
	s.setBucketPolicy(allowing(watchAction, "bucket", toEveryone))
	w, public := s.watch(s.root, "&prefix=in/&suffix=.txt&ping=1"), s.watch(nil, "")
	for _, key := range []string{"out/a.txt", "in/a.jpg", "in/a%20b.txt"} {
		s.expect(s.root, "(200)", "PUT /bucket/"+key, "data")
	}
	if r := w.sees("s3:ObjectCreated:Put", "in/a b.txt"); r.RequestParameters.SourceIPAddress == "" || *r.S3.Object.Size != 4 {
		t.Errorf("%+v", r)
	}
	if r := public.sees("s3:ObjectCreated:Put", "out/a.txt"); r.RequestParameters.SourceIPAddress+r.UserIdentity.PrincipalID != "" {
		t.Errorf("an anonymous watcher learns of the writer: %+v", r)
	}
	w.isPinged()
}

func TestWatchRefusals(t *testing.T) {
	s := startTeam(t)
	for _, params := range []string{"&ping=0", "&ping=x", "&events=s3:Typo", "&prefix=a&prefix=b"} {
		s.expect(s.root, "InvalidArgument", watchAll+params, "")
	}
	s.expect(s.root, "NoSuchBucket", strings.Replace(watchAll, "bucket", "absent", 1), "")
	for _, who := range []*iam.Identity{
		s.user(allowing(watchAction, "bucket", onCondition("StringLike", "s3:prefix", "mine/*"))),
		s.user(allowing("s3:*", "*"), denying("s3:ListBucket", "bucket", onCondition("StringNotLike", "s3:prefix", "mine/*"))),
	} {
		s.expect(who, "AccessDenied", watchAll, "")
		s.expect(who, "AccessDenied", watchAll+"&prefix=theirs/", "")
		s.watch(who, "&prefix=mine/")
	}
	r := s.build(nil, watchAll, "")
	signerOf(s.root).Presign(r, time.Minute)
	s.expectOf("InvalidRequest", r)
}

func TestAWatchEndsWithItsKeyItsSessionOrItsRight(t *testing.T) {
	t.Parallel()
	var ahead atomic.Int64
	s := startTeamWith(t, Config{}, iamtest.Options{Now: func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }})
	authority, may := s.cluster.Authority, allowing(watchAction, "bucket")
	revoked := s.user(may)
	demoted := s.user(may)
	staying := s.user(may)
	session, err := authority.NewSession(t.Context(), staying, &iam.SessionRequest{Name: "job"})
	s.check(nil, err)
	r := s.build(nil, watchAll, "", "X-Amz-Security-Token", string(session.Token))
	signerOf(s.cluster.Identify(session.AccessKey, string(session.Token))).Sign(r, authtest.Hash(nil))
	stays := s.watch(staying, "")
	ending := []watchClient{s.watch(revoked, ""), s.watch(demoted, ""), s.watchWith(s.Client(), r)}

	s.check(nil, authority.DeleteKey(t.Context(), revoked.AccessKey))
	s.check(authority.UpdateUser(t.Context(), demoted.Name, iam.Change{Detach: []string{demoted.Name}}))
	ahead.Store(int64(24 * time.Hour))
	for _, w := range ending {
		w.ends("AccessDenied")
	}
	if events := s.takeEvents(); len(events) != len(ending) {
		t.Errorf("audited %+v", events)
	}
	s.expect(s.root, "(200)", "PUT /bucket/later", "data")
	stays.sees("s3:ObjectCreated:Put", "later")
}

func TestAWatchGetsADeletedBucketsLastEventsAndNoneOfItsSuccessor(t *testing.T) {
	t.Parallel()
	s := startTeam(t)
	s.setBucketPolicy(allowing(watchAction, "bucket", toEveryone))
	w := s.watch(nil, "&ping=1")
	held, release := make(chan struct{}), make(chan struct{})
	hold := sync.OnceFunc(func() {
		close(held)
		<-release
	})
	s.router.AfterQuery(func(q *metadata.Query) {
		if q.Op == metadata.QueryChanges {
			hold()
		}
	})
	<-held
	func() {
		defer close(release)
		s.expect(s.root, "(204)", "DELETE /bucket/key", "")
		s.expect(s.root, "(204)", "DELETE /bucket", "")
		s.expect(s.root, "(200)", "PUT /bucket", "")
		s.expect(s.root, "(200)", "PUT /bucket/private", "data")
		w.isPinged() // it was authorized again, without the policy
	}()
	w.sees("s3:ObjectRemoved:Delete", "key")
	w.ends("NoSuchBucket")
}

// watchPipes is a listener whose connections buffer nothing, so a write blocks until the client reads.
type watchPipes chan net.Conn

func (l watchPipes) Addr() net.Addr { return &net.TCPAddr{} }
func (l watchPipes) Close() error {
	close(l)
	return nil
}

func (l watchPipes) Accept() (net.Conn, error) {
	if conn, ok := <-l; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func TestAWatcherThatReadsNothingEndsAtTheIdleTimeOrAShutdown(t *testing.T) {
	t.Parallel()
	for _, idle := range []time.Duration{time.Second, time.Hour} {
		s := startTeam(t)
		pipes := make(watchPipes, 1)
		closed := make(chan struct{})
		s.serve(Config{IdleTimeout: idle}, func(*Deps) {})
		srv := &http.Server{Handler: s.Config.Handler, ConnState: func(_ net.Conn, state http.ConnState) {
			if state == http.StateClosed {
				close(closed)
			}
		}}
		ConfigureServer(srv)
		go func() { _ = srv.Serve(pipes) }()
		client, server := net.Pipe()
		t.Cleanup(func() {
			client.Close()
			srv.Close()
		})
		pipes <- server
		s.check(nil, s.build(s.root, watchAll, "").Write(client))
		ctx, cancel := context.WithTimeout(t.Context(), patience.Limit)
		t.Cleanup(cancel)
		if idle == time.Hour {
			s.check(client.Read(make([]byte, 1))) // the server is now inside its first write
			s.check(nil, srv.Shutdown(ctx))
		}
		select {
		case <-closed:
		case <-ctx.Done():
			t.Fatal("the connection stays open")
		}
	}
}
