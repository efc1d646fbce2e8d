package notify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"objstore/bucket/event"
	"objstore/replication/internal/delivery"
	"objstore/replication/internal/target"
)

// Error codes of JetStream's API.
const (
	codeMessageTooLarge jetstream.ErrorCode = 10054
	codeOtherStream     jetstream.ErrorCode = 10060
	codeIDInProcess     jetstream.ErrorCode = 10158
)

// A replicated stream notes a message's ID before it stores the message. nats-server 2.10.14 to
// 2.10.29 keep the note if they then refuse it, and acknowledge each repeat as a duplicate with the
// sequence number 0. Another ID would get through sooner, but 0 also stands for a message that is
// still being stored, and consumers recognize repeats by the ID.
//
// Invariant: an event is delivered only if the stream has named its sequence number.
var errNotStored = errors.New("the stream knows the event's ID, but has not stored it; " +
	"if the stream was full, it takes the event once it has room and its duplicate window has passed")

// broker publishes events to a JetStream subject. The client's own reconnection is off, because it
// would buffer messages and send them after their attempt has failed. The next attempt connects
// again instead, and only to the registered servers.
type broker struct {
	endpoint target.Endpoint
	// current holds one value: the connection, or nil. Whoever takes it may connect.
	current chan *natsConn
}

type natsConn struct {
	*nats.Conn
	js jetstream.JetStream
}

func newBroker(e target.Endpoint) *broker {
	b := &broker{endpoint: e, current: make(chan *natsConn, 1)}
	b.current <- nil
	return b
}

func (b *broker) close() {
	if c := <-b.current; c != nil {
		c.Close()
	}
	b.current <- nil
}

func (b *broker) connection(ctx context.Context) (c *natsConn, err error) {
	select {
	case c = <-b.current:
		if c == nil || c.IsClosed() {
			c, err = connectNATS(ctx, b.endpoint)
		}
		b.current <- c
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		return nil, fmt.Errorf("connect to NATS: %w", err)
	}
	return c, nil
}

func (b *broker) publish(ctx context.Context, id string, message []byte) error {
	return b.request(ctx, message, jetstream.WithMsgID(id))
}

func (b *broker) request(ctx context.Context, message []byte, header jetstream.PublishOpt) error {
	c, err := b.connection(ctx)
	if err != nil {
		return err
	}
	subject := b.endpoint.Subject
	ack, err := c.js.Publish(ctx, subject, message, header, jetstream.WithRetryAttempts(0))
	switch {
	case err == nil && ack.Sequence == 0, hasCode(err, codeIDInProcess):
		err = errNotStored
	case err == nil:
		return nil
	case errors.Is(err, nats.ErrMaxPayload), hasCode(err, codeMessageTooLarge):
		return fmt.Errorf("%w: %w", delivery.ErrInvalid, err)
	case errors.Is(err, jetstream.ErrNoStreamResponse):
		return fmt.Errorf("no JetStream stream takes the subject %q; create one, or correct the subject (%w)", subject, err)
	case errors.Is(err, context.DeadlineExceeded):
		c.Close() // its other end may be gone
		return fmt.Errorf("no JetStream stream acknowledged the message to %q in time; check that one takes this subject", subject)
	case errors.Is(err, nats.ErrConnectionClosed):
		err = cmp.Or(c.LastError(), err)
	}
	return fmt.Errorf("publish to the NATS subject %q: %w", subject, err)
}

func hasCode(err error, code jetstream.ErrorCode) bool {
	e, ok := errors.AsType[*jetstream.APIError](err)
	return ok && e.ErrorCode == code
}

// CheckNATS publishes a message that names another stream. The subject's stream refuses to store it,
// which shows that the stream exists, and needs no permission beyond those for events.
func CheckNATS(ctx context.Context, e target.Endpoint) error {
	b := newBroker(e)
	defer b.close()
	c, err := b.connection(ctx)
	if err != nil {
		return e.Explain(err)
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	err = b.request(ctx, event.TestMessage(time.Now(), []event.Record{}), jetstream.WithExpectStream("objstore connection check"))
	if hasCode(err, codeOtherStream) {
		return nil
	}
	if errors.Is(err, jetstream.ErrNoStreamResponse) {
		switch _, err := c.js.AccountInfo(ctx); {
		case errors.Is(err, jetstream.ErrJetStreamNotEnabled), errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount):
			return errors.New("JetStream is not enabled for this NATS server or account; start nats-server with --jetstream, and create a stream")
		}
	}
	return e.Explain(err)
}

func connectNATS(ctx context.Context, e target.Endpoint) (*natsConn, error) {
	dialer := &natsDialer{ctx: ctx}
	defer dialer.detach()
	conn, err := nats.Connect(e.URL, nats.Name("objstore"), natsCredentials(e),
		nats.NoReconnect(), nats.IgnoreDiscoveredServers(), nats.SkipHostLookup(), nats.SetCustomDialer(dialer),
		nats.Timeout(checkTimeout), nats.FlusherTimeout(checkTimeout),
		// A denied publish gets no reply. Closing ends the wait, and LastError has the cause.
		nats.ErrorHandler(func(c *nats.Conn, _ *nats.Subscription, _ error) { c.Close() }),
		func(o *nats.Options) error {
			o.TLSConfig, o.Secure = e.TLS, e.TLS != nil // with a CA, never fall back to plaintext
			return nil
		})
	switch {
	case errors.Is(err, nats.ErrNoServers):
		return nil, cmp.Or(dialer.err, err)
	case errors.Is(err, nats.ErrAuthorization):
		return nil, fmt.Errorf("%w; check the target's credentials", err)
	case dialer.err == nil && os.IsTimeout(err):
		return nil, errors.New("the server sent no NATS greeting; check that the URL names its client port, usually 4222")
	case err != nil:
		return nil, err
	}
	js, err := jetstream.New(conn)
	if err != nil {
		conn.Close()
		return nil, err
	}
	return &natsConn{conn, js}, nil
}

func natsCredentials(e target.Endpoint) nats.Option {
	switch {
	case e.Creds != "":
		return nats.UserCredentialBytes([]byte(e.Creds + "\n"))
	case e.User != "":
		return nats.UserInfo(e.User, string(e.Password))
	}
	return nats.Token(string(e.Token))
}

// natsDialer makes nats.Connect obey a context, and keeps the last error, which Connect hides.
type natsDialer struct {
	ctx  context.Context
	err  error
	stop func() bool
}

// Dial implements nats.CustomDialer.
func (d *natsDialer) Dial(network, address string) (conn net.Conn, _ error) {
	d.detach()
	if conn, d.err = (&net.Dialer{Timeout: dialTimeout}).DialContext(d.ctx, network, address); d.err == nil {
		d.stop = context.AfterFunc(d.ctx, func() { _ = conn.Close() })
	}
	return conn, d.err
}

// detach lets the last connection outlive the context.
func (d *natsDialer) detach() {
	if d.stop != nil {
		d.stop()
	}
}
