package admin

import (
	"context"
	"time"
)

// TopRequests says who loads the cluster, and which S3 requests were slow.
type TopRequests struct {
	BusiestSeconds float64 `json:"busiest_seconds"` // the period of the next four lists: about a minute

	// Users has "(anonymous)" for requests without credentials, and "(unauthenticated)" for those that
	// were refused before their caller was known.
	Users   Busiest `json:"users"`
	Buckets Busiest `json:"buckets"`
	// Clients has the addresses of verified users, and "(replication)" for the reads of replication.
	Clients Busiest `json:"clients"`
	// AnonymousClients has the IPv4 addresses and IPv6 networks of all other requests.
	AnonymousClients Busiest `json:"anonymous_clients"`

	SlowestSeconds float64       `json:"slowest_seconds"` // the period in which the requests of Slowest ended
	Slowest        []SlowRequest `json:"slowest"`         // the longest first

	Missing []MissingNode `json:"missing"` // the members whose requests are unknown, by ID
}

// Busiest lists the ten names with the most requests, and the ten with the most bytes.
type Busiest struct {
	Entries []Load `json:"entries"` // the heaviest first; a request weighs as much as 128 KiB

	// A node that has seen more than 1,024 names forgets light ones. Any name, listed or not, may then
	// have had this much more load than is shown. None has had less.
	MaxErrorRequests uint64 `json:"max_error_requests"`
	MaxErrorBytes    uint64 `json:"max_error_bytes"`
}

// Load is what one user, bucket or client has asked of the cluster within TopRequests.BusiestSeconds.
type Load struct {
	Name          string `json:"name"`
	Requests      uint64 `json:"requests"`       // a batched GET counts once for each object that it looks up
	ReceivedBytes uint64 `json:"received_bytes"` // of all bodies, by HTTP or RDMA
	SentBytes     uint64 `json:"sent_bytes"`
	RDMABytes     uint64 `json:"rdma_bytes"`   // the part of those two that RDMA carried
	CopiedBytes   uint64 `json:"copied_bytes"` // by server-side copies, which count for their destination
}

// SlowRequest is an S3 request that took longer than its size explains.
type SlowRequest struct {
	ID        string    `json:"request_id"` // as in x-amz-request-id and the log
	Started   time.Time `json:"started"`    // on the clock of its node
	Node      string    `json:"node"`
	Operation string    `json:"operation"`
	Status    int       `json:"status"` // as in metrics: 499 if the client hung up, 408 if it stalled
	User      string    `json:"user"`
	Client    string    `json:"client"`
	Bucket    string    `json:"bucket,omitempty"` // empty if it does not exist
	Key       string    `json:"key,omitempty"`
	KeyHidden bool      `json:"key_hidden,omitempty"` // the caller may not list the key
	Bytes     uint64    `json:"bytes"`                // received, sent and copied

	Seconds        float64 `json:"seconds"`         // the sum of the next three
	SlotSeconds    float64 `json:"slot_seconds"`    // waiting for a request slot, or for memory
	ClientSeconds  float64 `json:"client_seconds"`  // waiting for the client to send or take an HTTP body
	ClusterSeconds float64 `json:"cluster_seconds"` // the rest, which includes transfers by RDMA
}

// MissingNode is a member that did not answer.
type MissingNode struct {
	Node  uint32 `json:"node"`
	Name  string `json:"name"`
	Error string `json:"error"`
}

// TopRequests returns the busiest users, buckets and clients, and the slowest recent requests.
func (c *Client) TopRequests(ctx context.Context) (TopRequests, error) {
	var v TopRequests
	return v, c.call(ctx, "GET", "/v1/traffic/top", "", &v)
}
