package admin

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"objstore/internal/oerr"
)

// KeyRotator is an optional extension of Node. It replaces the cluster's own keys: its CA, seal key,
// gossip key and node keys. Master keys belong to KeyManager.
type KeyRotator interface {
	// ClusterKeys says which keys are in use, and how far a rotation has come.
	ClusterKeys(ctx context.Context) (ClusterKeys, error)
	// RotateClusterKeys takes at most one step of a rotation. Call it until Phase is empty. If a node is
	// down or not ready, the error is PreconditionFailed and names it.
	RotateClusterKeys(ctx context.Context, req RotateRequest) (ClusterKeys, error)
}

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

// WriteTable prints the state of the rotation and what to do next.
func (k *ClusterKeys) WriteTable(w io.Writer) error {
	var b strings.Builder
	switch {
	case k.Waiting == WaitSessions:
		fmt.Fprintf(&b, "NOT FINISHED: the cluster uses its new keys, but still accepts the old ones, so that sessions can expire.\n"+
			"Next: After %s, run this command again. To end those sessions and finish now, add --now.\n", k.SessionsEnd.Format(time.RFC3339))
	case k.Phase != "":
		fmt.Fprintf(&b, "NOT FINISHED: the rotation is in phase %s.\nNext: Run this command again.\n", k.Phase)
	default:
		b.WriteString("ROTATED: every node uses the new keys and refuses the old ones. Earlier join tokens and sessions are void.\n" +
			"Next: Make a new backup, and keep the fingerprint with it: objstore admin backup FILE --key-file KEYFILE\n")
	}
	fmt.Fprintf(&b, "\nGeneration:  %d\nFingerprint: %s\n", k.Generation, k.Fingerprint)
	if k.OlderKeyCount > 0 {
		b.WriteString("\nA drive from before the rotation still reveals these access keys. Replace root's with objstore admin key rotate-root,\n" +
			"and the others with objstore admin key create and objstore admin key remove.\n\nACCESS KEY\tUSER\n")
		for _, key := range k.OlderKeys {
			fmt.Fprintf(&b, "%s\t%s\n", key.AccessKey, key.User)
		}
		if more := k.OlderKeyCount - len(k.OlderKeys); more > 0 {
			fmt.Fprintf(&b, "and %d more\n", more)
		}
	}
	if len(k.OlderTargets) > 0 {
		fmt.Fprintf(&b, "\nA drive from before the rotation still reveals the credentials of these targets. Replace them with\n"+
			"objstore admin target set NAME --key-file FILE.\n\nTARGET\n%s\n", strings.Join(k.OlderTargets, "\n"))
	}
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if _, err := io.WriteString(tw, b.String()); err != nil {
		return err
	}
	return tw.Flush()
}

func (a *api) clusterKeys(ctx context.Context, _ *call) (any, error) {
	return a.rotator.ClusterKeys(ctx)
}

func (a *api) rotateClusterKeys(ctx context.Context, c *call) (_ any, err error) {
	var req RotateRequest
	if req.Now, err = c.flag("now"); err != nil {
		return nil, err
	}
	if req.AllowUnsealed, err = c.flag("allow_unsealed"); err != nil {
		return nil, err
	}
	if text := c.URL.Query().Get("from"); text != "" {
		from, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return nil, oerr.Errorf("admin.rotate_keys", oerr.InvalidArgument, "from: invalid value %.40q; use the generation in use", text)
		}
		req.Start, req.From = true, uint32(from)
	}
	keys, err := a.rotator.RotateClusterKeys(ctx, req)
	c.resource, c.detail = "cluster-keys", fmt.Sprintf("now=%t allow_unsealed=%t", req.Now, req.AllowUnsealed)
	if err == nil {
		c.detail += fmt.Sprintf(" generation=%d phase=%s", keys.Generation, keys.Phase)
	}
	return keys, err
}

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
