package admin

import (
	"context"
	"time"
)

// Traffic is what the cluster has moved in the last few minutes.
type Traffic struct {
	StepSeconds int             `json:"step_seconds"` // between two samples
	Samples     []TrafficSample `json:"samples"`      // oldest first, without gaps, summed over the nodes that answered
	Nodes       []NodeTraffic   `json:"nodes"`        // every member, by ID
}

// TrafficSample is the traffic of one step. Rates are per second.
type TrafficSample struct {
	Time  time.Time `json:"time"`  // the end of the step, on the answering node's clock
	Nodes int       `json:"nodes"` // that have a sample for this step; 0 means that the rest is unknown

	ReceivedBytes float64 `json:"received_bytes_per_second"` // object data from S3 clients, by HTTP or RDMA
	SentBytes     float64 `json:"sent_bytes_per_second"`
	Requests      float64 `json:"requests_per_second"`
	ServerErrors  float64 `json:"server_errors_per_second"` // 5xx, except 501
	MovedBytes    float64 `json:"moved_bytes_per_second"`   // shards that rebuilds, drains and rebalancing wrote

	Reads  Latency `json:"reads"`  // GetObject
	Writes Latency `json:"writes"` // PutObject and UploadPart
}

// Latency describes the durations of the requests that ended in one step. The percentiles are estimates from a histogram.
type Latency struct {
	Count      uint64  `json:"count"` // 0 means that there are no percentiles
	P50Seconds float64 `json:"p50_seconds"`
	P99Seconds float64 `json:"p99_seconds"`
}

// NodeTraffic is one node's traffic. Totals count from the start of its process.
type NodeTraffic struct {
	Node  uint32 `json:"node"`
	Name  string `json:"name"`
	Error string `json:"error,omitempty"` // why the other fields are unknown

	Peers []PeerTraffic `json:"peers,omitempty"` // by ID; only those with traffic

	ClientRDMA Flow `json:"client_rdma"` // object data to and from S3 clients, including what this node placed directly
	ClientHTTP Flow `json:"client_http"`

	Fallbacks []ReasonCount `json:"fallbacks,omitempty"` // shards that fell back from RDMA to TCP
	Declines  []ReasonCount `json:"declines,omitempty"`  // S3 requests for RDMA that were declined, denied or malformed
	Failures  []ReasonCount `json:"failures,omitempty"`  // S3 transfers by RDMA that failed
}

// PeerTraffic is the shard data that a node wrote to and read from one other node. Each byte is counted once, on the
// node that asked for the transfer.
type PeerTraffic struct {
	Node uint32 `json:"node"`
	RDMA Flow   `json:"rdma"`
	TCP  Flow   `json:"tcp"`
}

// Flow is an amount of data.
type Flow struct {
	TotalBytes     uint64  `json:"total_bytes"`
	BytesPerSecond float64 `json:"bytes_per_second"` // over the last ten seconds
}

// ReasonCount counts the events that have one reason. The reason is the label of the corresponding metric.
type ReasonCount struct {
	Reason string `json:"reason"`
	Total  uint64 `json:"total"`  // never 0
	Recent uint64 `json:"recent"` // in the period that Traffic.Samples covers
}

// Traffic returns the cluster's recent traffic.
func (c *Client) Traffic(ctx context.Context) (Traffic, error) {
	var v Traffic
	return v, c.call(ctx, "GET", "/v1/traffic", "", &v)
}

// TrafficWithoutPeers is Traffic without NodeTraffic.Peers, whose size grows with the square of the number of nodes.
func (c *Client) TrafficWithoutPeers(ctx context.Context) (Traffic, error) {
	var v Traffic
	return v, c.call(ctx, "GET", "/v1/traffic", "peers=false", &v)
}
