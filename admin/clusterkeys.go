package admin

import (
	"context"
	"fmt"
	"time"
)

// RotateRequest asks for the next step of a key rotation.
type RotateRequest struct {
	// Start begins a rotation if none is in progress and the generation in use is From. So a repeated
	// request never begins a second one.
	Start bool
	From  uint32
	// Now ends the sessions from before the rotation instead of waiting for them.
	Now bool
	// AllowUnsealed lets nodes without a node key store the new keys in plaintext.
	AllowUnsealed bool
}

// ClusterKeys describes the cluster's own keys. It has no secrets.
type ClusterKeys struct {
	Generation  uint32 `json:"generation"`      // in use; it rises with each rotation
	Phase       string `json:"phase,omitempty"` // of an unfinished rotation: trust, use or drop
	Fingerprint string `json:"fingerprint"`     // SHA-256 of the CA certificate in use, in hex

	// The times of the last rotation.
	Began       time.Time `json:"began,omitzero"`
	SessionsEnd time.Time `json:"sessions_end,omitzero"` // when the last session from before it expires
	Finished    time.Time `json:"finished,omitzero"`

	// The rest is set only by RotateClusterKeys.
	Waiting RotationWait `json:"waiting,omitempty"`
	// OlderKeys are the first 1,000 of the OlderKeyCount access keys that predate a finished rotation.
	OlderKeys     []OlderKey `json:"older_keys,omitempty"`
	OlderKeyCount int        `json:"older_key_count,omitempty"`
	// OlderTargets names the targets whose credentials predate it.
	OlderTargets []string `json:"older_targets,omitempty"`
}

// RotationWait says why a call did not reach the next step.
type RotationWait string

// The values of RotationWait.
const (
	WaitReseal      RotationWait = "reseal"      // more access keys are to be resealed
	WaitSessions    RotationWait = "sessions"    // until ClusterKeys.SessionsEnd
	WaitConnections RotationWait = "connections" // transfers still use connections with the old certificates
)

// OlderKey is an access key whose secret a drive from before the rotation reveals.
type OlderKey struct {
	AccessKey string `json:"access_key"`
	User      string `json:"user"`
}

// KindKeyRotation is the notice that a rotation of the cluster's keys is unfinished.
const KindKeyRotation FindingKind = "key_rotation"

// ClusterKeys says which keys the cluster uses, and how far a rotation has come.
func (c *Client) ClusterKeys(ctx context.Context) (ClusterKeys, error) {
	var v ClusterKeys
	return v, c.call(ctx, "GET", "/v1/cluster-keys", "", &v)
}

// RotateClusterKeys takes at most one step of a rotation of the cluster's keys. It may be repeated.
func (c *Client) RotateClusterKeys(ctx context.Context, req RotateRequest) (ClusterKeys, error) {
	query := fmt.Sprintf("allow_unsealed=%t", req.AllowUnsealed) // names in order: they are signed so
	if req.Start {
		query += fmt.Sprintf("&from=%d", req.From)
	}
	var v ClusterKeys
	return v, c.call(ctx, "POST", "/v1/cluster-keys/rotate", fmt.Sprintf("%s&now=%t", query, req.Now), &v)
}
