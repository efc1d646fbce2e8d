package transport

import (
	"context"
	"encoding/json"
	"time"

	"objstore/admin"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/shard/speed"
)

const (
	speedCallTimeout = 5 * time.Second  // to get a grant or to give it back
	speedSlack       = 12 * time.Second // of a measurement beyond its duration: the transfers that are under way
)

// speedGrant is MethodSpeedGrant's request: make a grant, or with ID end it.
type speedGrant struct {
	Size uint64        `json:"size,omitempty"`
	Life time.Duration `json:"life,omitempty"`
	ID   ident.ID      `json:"id,omitzero"`
}

// handleSpeedGrant gives another node the right to move a scratch shard in and out of this node's memory for a while.
func (t *Transport) handleSpeedGrant(_ context.Context, _ wire.Peer, raw []byte) ([]byte, error) {
	var req speedGrant
	if err := json.Unmarshal(raw, &req); err != nil {
		return nil, oerr.E("node.speed", oerr.InvalidArgument, err)
	}
	if !req.ID.IsZero() {
		t.scratch.Revoke(req.ID)
		return nil, nil
	}
	id, err := t.scratch.Grant(req.Size, req.Life)
	if err != nil {
		return nil, err
	}
	return id[:], nil
}

// handleSpeedRun measures from this node to another, for the node whose admin port was asked.
func (t *Transport) handleSpeedRun(ctx context.Context, _ wire.Peer, raw []byte) ([]byte, error) {
	var req admin.SpeedRequest
	if err := json.Unmarshal(raw, &req); err != nil {
		return nil, oerr.E("node.speed", oerr.InvalidArgument, err)
	}
	res, err := t.Measure(ctx, req, speed.Streams)
	if err != nil {
		return nil, err
	}
	return json.Marshal(res)
}

// Speed implements server.SpeedTester: the node that is named first measures, whichever node was asked.
func (t *Transport) Speed(ctx context.Context, req admin.SpeedRequest) (admin.SpeedResult, error) {
	const op = "admin.speed"
	for _, id := range []uint32{req.From, req.To} {
		if nd := t.cfg.View().Nodes[ident.Node(id)]; nd == nil || nd.Removed {
			return admin.SpeedResult{}, oerr.Errorf(op, oerr.InvalidArgument, "no node %d in this cluster (objstore admin info lists them)", id)
		}
	}
	if req.From == req.To {
		return admin.SpeedResult{}, oerr.Errorf(op, oerr.InvalidArgument, "from and to are both node %d, expected two nodes", req.From)
	}
	if ident.Node(req.From) == t.cfg.Self {
		return t.Measure(ctx, req, speed.Streams)
	}
	raw, err := json.Marshal(req)
	if err != nil {
		return admin.SpeedResult{}, oerr.E(op, oerr.Internal, err)
	}
	ctx, cancel := context.WithTimeout(ctx, req.Duration+speedSlack)
	defer cancel()
	var res admin.SpeedResult
	reply, err := t.client.Call(ctx, ident.Node(req.From), wire.MethodSpeedRun, raw)
	if err == nil {
		err = json.Unmarshal(reply, &res)
	}
	return res, err
}

// Measure moves scratch shards between this node and req.To over the given number of concurrent streams.
func (t *Transport) Measure(ctx context.Context, req admin.SpeedRequest, streams int) (admin.SpeedResult, error) {
	to := ident.Node(req.To)
	ctx, cancel := context.WithTimeout(ctx, req.Duration+speedSlack)
	defer cancel()
	ep, transport, err := t.dialer.via(to, req.Size, req.Transport)
	if err != nil {
		return admin.SpeedResult{}, err
	}
	cfg := speed.Config{Endpoint: ep, Transport: transport, Pool: t.ObjectPool(), Op: speed.Op(req.Op), Size: req.Size, Duration: req.Duration, Streams: streams}
	if err := cfg.Validate(); err != nil {
		return admin.SpeedResult{}, err
	}
	raw, err := t.speedCall(ctx, to, speedGrant{Size: req.Size, Life: min(req.Duration+speedSlack, speed.MaxLife)})
	if err != nil {
		return admin.SpeedResult{}, err
	}
	if len(raw) != len(cfg.Grant) {
		return admin.SpeedResult{}, oerr.Errorf("node.speed", oerr.Internal, "node %d gave a grant of %d bytes, expected %d", to, len(raw), len(cfg.Grant))
	}
	cfg.Grant = ident.ID(raw)
	defer func() { _, _ = t.speedCall(context.WithoutCancel(ctx), to, speedGrant{ID: cfg.Grant}) }() // the grant expires if this fails
	res, err := speed.Run(ctx, cfg)
	if err != nil {
		return admin.SpeedResult{}, err
	}
	out := admin.SpeedResult{SpeedRequest: req, Shards: res.Shards, Seconds: res.Took.Seconds(), Carried: res.Carried}
	for _, b := range res.Carried {
		out.Bytes += b
	}
	out.BytesPerSecond = float64(out.Bytes) / out.Seconds
	return out, nil
}

func (t *Transport) speedCall(ctx context.Context, to ident.Node, req speedGrant) ([]byte, error) {
	raw, err := json.Marshal(req)
	if err != nil {
		return nil, oerr.E("node.speed", oerr.Internal, err)
	}
	ctx, cancel := context.WithTimeout(ctx, speedCallTimeout)
	defer cancel()
	return t.client.Call(ctx, to, wire.MethodSpeedGrant, raw)
}
