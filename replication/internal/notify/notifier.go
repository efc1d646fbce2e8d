package notify

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"objstore/bucket/event"
	"objstore/cluster"
	"objstore/internal/edge/arn"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/replication/internal/delivery"
	"objstore/replication/internal/target"
)

// publisher is a webhook or a broker. It connects when it must, and is safe for concurrent use.
type publisher interface {
	publish(ctx context.Context, id string, message []byte) error
	close()
}

// Hides reports whether the author of a subscription has the right to the events of one prefix, but
// not to those of another. It does no I/O.
type Hides func(sub *delivery.Subscription, checked, other string) bool

// Notifier opens the senders of one node. Those for one revision of a target share a publisher, so
// a thousand buckets need one connection to a broker. It is safe for concurrent use.
type Notifier struct {
	region     string
	openTarget func(name string) (target.Endpoint, error)
	view       func() *cluster.View
	hides      Hides

	mu struct {
		sync.Mutex
		publishers map[ident.ID]*sharedPublisher // by Endpoint.Revision
	}
}

type sharedPublisher struct {
	publisher
	senders int // guarded by Notifier.mu
}

// New returns a Notifier. It holds nothing once its senders are closed.
func New(region string, openTarget func(name string) (target.Endpoint, error), view func() *cluster.View, hides Hides) *Notifier {
	n := &Notifier{region: region, openTarget: openTarget, view: view, hides: hides}
	n.mu.publishers = map[ident.ID]*sharedPublisher{}
	return n
}

// Open returns the Sender of a notification subscriber. It does no I/O.
func (n *Notifier) Open(_ context.Context, sub delivery.Subscription) (delivery.Sender, error) {
	rules, err := event.Decode(sub.Subscriber.Config)
	if err != nil {
		return nil, err
	}
	e, err := n.openTarget(sub.Subscriber.Target)
	if err != nil {
		return nil, err
	}
	p, err := n.acquire(e)
	if err != nil {
		return nil, err
	}
	source := event.Source{Region: n.region, Bucket: sub.BucketName, BucketID: sub.Bucket, BucketCreated: sub.BucketCreated}
	hides := func(checked, other string) bool { return n.hides(&sub, checked, other) }
	return &sender{notifier: n, endpoint: e, publisher: p, rules: rules, hides: hides, source: source, refusals: newRefusals()}, nil
}

func (n *Notifier) acquire(e target.Endpoint) (publisher, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.mu.publishers[e.Revision]
	switch {
	case p != nil:
	case e.Kind == arn.Webhook:
		p = &sharedPublisher{publisher: newWebhook(e)}
	case e.Kind == arn.NATS:
		p = &sharedPublisher{publisher: newBroker(e)}
	default: // the name was reused
		return nil, fmt.Errorf("target %s is of kind %s, which takes no events; name another in the bucket's rules", e.Name, e.Kind)
	}
	p.senders++
	n.mu.publishers[e.Revision] = p
	return p.publisher, nil
}

// release reports whether the caller was the publisher's last user.
func (n *Notifier) release(e target.Endpoint) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.mu.publishers[e.Revision]
	p.senders--
	if p.senders == 0 {
		delete(n.mu.publishers, e.Revision)
	}
	return p.senders == 0
}

// sender implements delivery.Sender for one bucket and one target.
type sender struct {
	notifier  *Notifier
	endpoint  target.Endpoint
	publisher publisher
	rules     event.Rules
	hides     func(checked, other string) bool
	source    event.Source
	refusals  *refusals
}

func (s *sender) Wants(c *metadata.Change) bool { return s.rules.Selects(c, s.hides) }

func (s *sender) Send(ctx context.Context, c *metadata.Change) error {
	source, view := s.source, s.notifier.view()
	source.RecoveryTime = view.RecoveryTime()
	if b := view.ByID[source.BucketID]; b != nil {
		source.Owner = b.Owner
	}
	message, err := json.Marshal(event.Message{Records: []event.Record{source.Record(c, s.rules.Match(c).ID)}})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	err = s.endpoint.Explain(s.publisher.publish(ctx, source.ID(c, s.endpoint.Name), message))
	if s.refusals.record(c.Key, c.Position, err, time.Now()) {
		err = fmt.Errorf("%w: %w", delivery.ErrGiveUp, err)
	}
	if err != nil {
		return fmt.Errorf("key %.200q: %w", c.Key, err)
	}
	return nil
}

func (s *sender) Close() {
	if s.notifier.release(s.endpoint) {
		s.publisher.close()
	}
}
