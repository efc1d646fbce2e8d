package traffic

import (
	"context"
	"maps"
	"testing"
	"time"

	"objstore/internal/edge/meter"
	"objstore/internal/ident"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// threeNodes has a local node, one that is reached by TCP, and one whose reads fall back from RDMA after a quarter.
type threeNodes struct{}

func (threeNodes) Endpoint(node ident.Node, _ uint64) (shard.Endpoint, string) {
	switch node {
	case 1:
		return plainEndpoint{}, "local"
	case 2:
		return plainEndpoint{}, "tcp"
	}
	return fallingEndpoint{}, "rdma"
}

type plainEndpoint struct{ shard.Endpoint }

func (plainEndpoint) Read(context.Context, shard.ReadRequest, *shard.Buf, []byte) ([]uint32, error) {
	return nil, nil
}

func (plainEndpoint) CountingItself(shard.Count) shard.Endpoint { return nil }

type fallingEndpoint struct {
	shard.Endpoint
	count shard.Count
}

func (fallingEndpoint) CountingItself(count shard.Count) shard.Endpoint {
	return fallingEndpoint{count: count}
}

func (e fallingEndpoint) Read(_ context.Context, _ shard.ReadRequest, _ *shard.Buf, dst []byte) ([]uint32, error) {
	e.count("rdma", len(dst)/4, 0)
	e.count("tcp", len(dst)-len(dst)/4, 0)
	return nil, nil
}

func TestBytesCountForThePeerAndTheTransportThatCarriedThem(t *testing.T) {
	d := Dialer{threeNodes{}, new(meter.Meter)}
	metric := map[string]int{}
	for _, node := range []ident.Node{1, 2, 3} {
		ep, transport := d.Endpoint(node, 0)
		ep = shard.Counted(ep, transport, func(transport string, bytes int, _ time.Duration) { metric[transport] += bytes })
		if _, err := ep.Read(t.Context(), shard.ReadRequest{}, nil, make([]byte, 100)); err != nil {
			t.Fatal(err)
		}
	}
	if peers := d.Meter.Read().Peers; !maps.Equal(peers, map[ident.Node]meter.PeerBytes{2: {TCP: 100}, 3: {RDMA: 25, TCP: 75}}) {
		t.Errorf("peers: %v", peers)
	}
	if !maps.Equal(metric, map[string]int{"local": 100, "tcp": 175, "rdma": 25}) {
		t.Errorf("the metric got %v", metric)
	}
}

func TestAPausePassesThroughTheMeter(t *testing.T) {
	nodes := shardtest.NewCluster(2)
	nodes.Local = 1
	for _, node := range []ident.Node{1, 2} {
		ep, transport := Dialer{nodes, new(meter.Meter)}.Endpoint(node, shard.BlockSize)
		ep = shard.Counted(ep, transport, func(string, int, time.Duration) {})
		w, err := ep.Create(t.Context(), shard.Spec{Ref: shard.Ref{Drive: ident.Drive(node), Incarnation: 1}, Length: shard.BlockSize})
		if err == nil {
			err = w.Pause(t.Context())
		}
		if err != nil || nodes.ActiveWriters() != 0 {
			t.Errorf("%s: %d writers are active after a pause (error %v)", transport, nodes.ActiveWriters(), err)
		}
	}
}
