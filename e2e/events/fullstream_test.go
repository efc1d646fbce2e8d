package events

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

const (
	streamRoom      = 3
	duplicateWindow = 2 * time.Second
)

// TestAFullReplicatedStreamLosesNoEvent shows what the installed nats-server does. CI's is older
// than 2.10.14, so there overfillOldStream stands in for it.
func TestAFullReplicatedStreamLosesNoEvent(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	r := newRig(t, 1)
	servers := []*testcluster.NATS{testcluster.NewNATS(t), testcluster.NewNATS(t), testcluster.NewNATS(t)}
	route := func(n *testcluster.NATS) string { return fmt.Sprint(n.Host, ":", testcluster.BasePort+1) }
	for i, n := range servers {
		n.Start(t, n.JetStream(), fmt.Sprint("server_name: s", i), fmt.Sprintf(`cluster {name: c, listen: %q, routes: [%q, %q]}`,
			route(n), "nats://"+route(servers[0]), "nats://"+route(servers[1])))
	}
	r.overfill(servers[0], len(servers), "full")
}

// overfillOldStream publishes to a subscriber that passes messages on to the stream. Like a replicated
// stream of nats-server 2.10.14 to 2.10.29, it remembers the ID of a message that was refused, and
// acknowledges repeats within the duplicate window as duplicates with the sequence number 0.
func (r *rig) overfillOldStream() {
	n := testcluster.NewNATS(r.T)
	n.Start(r.T, n.JetStream())
	conn, refused := r.connectBroker(n).Conn(), map[string]time.Time{}
	_, err := conn.Subscribe("old", func(m *nats.Msg) {
		id := m.Header.Get(jetstream.MsgIDHeader)
		if time.Since(refused[id]) < duplicateWindow {
			_ = m.Respond([]byte(`{"stream":"FULL","seq":0,"duplicate": true}`)) // the node repeats what has no answer
			return
		}
		if ack, err := conn.RequestMsg(&nats.Msg{Subject: "full", Header: m.Header, Data: m.Data}, patience.Limit); err == nil {
			if strings.Contains(string(ack.Data), "maximum messages") {
				refused[id] = time.Now()
			}
			_ = m.Respond(ack.Data)
		}
	})
	r.Check(err)
	r.Check(conn.FlushTimeout(patience.Limit))
	r.overfill(n, 1, "old")
}

// overfill sends more events than a stream has room for, and then raises its limit.
func (r *rig) overfill(n *testcluster.NATS, replicas int, subject string) {
	const bucket, events = "full", 10
	js := r.connectBroker(n)
	setLimit := func(messages int64) (stream jetstream.Stream) {
		testwait.Await(r, "the stream", func() (err error) {
			ctx, cancel := context.WithTimeout(r.Context(), 5*time.Second) // servers without a leader do not answer
			defer cancel()
			stream, err = js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "FULL", Subjects: []string{"full"},
				Replicas: replicas, Discard: jetstream.DiscardNew, MaxMsgs: messages, Duplicates: duplicateWindow})
			return err
		})
		return stream
	}
	setLimit(streamRoom)
	r.newBucket(bucket, r.addTarget("full", "--nats", n.URL, "--subject", subject))
	sent, err := js.Conn().SubscribeSync(subject)
	r.Check(err)
	r.Check(js.Conn().FlushTimeout(patience.Limit))
	r.Fill(r.nodes[0], bucket, events, 1)
	for seen, repeated := map[string]bool{}, false; !repeated; { // until a refused event is sent again
		m, err := sent.NextMsg(patience.Limit)
		r.Check(err)
		id := m.Header.Get(jetstream.MsgIDHeader)
		repeated, seen[id] = seen[id], true
	}
	r.Check(sent.Unsubscribe())

	stream := setLimit(-1)
	r.awaitBacklog(bucket, "full", current)
	info, err := stream.Info(r.Context())
	r.Check(err)
	if info.State.Msgs != events {
		r.Errorf("nats-server %s has %d of %d events", js.Conn().ConnectedServerVersion(), info.State.Msgs, events)
	}
}

func (r *rig) connectBroker(n *testcluster.NATS) jetstream.JetStream {
	conn, err := nats.Connect(n.URL, nats.Timeout(patience.Limit))
	r.Check(err)
	r.Cleanup(conn.Close)
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(patience.Limit))
	r.Check(err)
	return js
}
