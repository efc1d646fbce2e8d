package notify

import (
	"context"
	"errors"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"objstore/bucket/event"
	"objstore/cluster"
	"objstore/internal/edge/arn"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/replication/internal/delivery"
	"objstore/replication/internal/target"
)

func notifierFor(e *target.Endpoint) *Notifier {
	return New("", func(string) (target.Endpoint, error) { return *e, nil }, func() *cluster.View { return new(cluster.View) }, nil)
}

func subscription() delivery.Subscription {
	config, _ := event.Rules{{Events: []string{"s3:ObjectCreated:*"}}}.Encode()
	return delivery.Subscription{Subscriber: metadata.Subscriber{Config: config}}
}

func openSender(t *testing.T, n *Notifier) *sender {
	s, err := n.Open(t.Context(), subscription())
	wantError(t, err, "")
	return s.(*sender)
}

func TestSendersShareAPublisherUntilTheTargetChanges(t *testing.T) {
	e := target.Endpoint{Kind: arn.NATS}
	n := notifierFor(&e)
	first, second := openSender(t, n), openSender(t, n)
	e.Revision = ident.New()
	changed := openSender(t, n)
	if first.publisher != second.publisher || first.publisher == changed.publisher {
		t.Error("publishers are not shared by revision")
	}
	for i, s := range []*sender{first, second, changed} {
		s.Close()
		if len(n.mu.publishers) != 2-i {
			t.Errorf("%d publishers are left after %d senders have closed", len(n.mu.publishers), i+1)
		}
	}
	e.Kind = arn.S3
	_, err := n.Open(t.Context(), subscription())
	wantError(t, err, "takes no events")
}

func TestASilentReceiverTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openSender(t, notifierFor(&target.Endpoint{Kind: arn.Webhook, URL: "http://pipe.invalid"}))
		defer s.Close()
		conn, _ := net.Pipe()
		s.publisher.(*webhook).transport.DialContext = func(context.Context, string, string) (net.Conn, error) { return conn, nil }
		wantError(t, s.Send(t.Context(), &metadata.Change{Kind: metadata.ChangePut}), "no response")
	})
}

func TestTheScannerHearsOfAnEventThatIsGivenUp(t *testing.T) {
	w := serveWebhook(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadRequest) })
	s := openSender(t, notifierFor(&w.endpoint))
	defer s.Close()
	s.refusals.record("bad", 1, delivery.ErrInvalid, time.Now().Add(-giveUpAfter))
	for _, want := range []bool{false, true} {
		err := s.Send(t.Context(), &metadata.Change{Kind: metadata.ChangePut, Key: "bad", Position: 1})
		wantError(t, err, `key "bad"`)
		if errors.Is(err, delivery.ErrGiveUp) != want {
			t.Errorf("%v; want given up = %t", err, want)
		}
		s.refusals.record("good", 2, nil, time.Now())
	}
}
