package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"time"

	"objstore/internal/edge/sigv4"
	"objstore/internal/oerr"
)

// RecoveryObserver follows a comparison. An error from Finding stops it.
type RecoveryObserver struct {
	Finding  func(RecoveryFinding) error
	Progress func(RecoveryProgress)
}

// RecoveryStatus describes the last disaster recovery. Began is zero if there was none.
type RecoveryStatus struct {
	Open      bool              `json:"open"` // nothing is deleted while it is true
	Began     time.Time         `json:"began,omitzero"`
	LostNodes []string          `json:"lost_nodes"`
	Groups    []RecoveredGroup  `json:"groups"`
	Buckets   []RecoveredBucket `json:"buckets"`
}

// RecoveredGroup says what a metadata group continued from. If Complete is false, its changes between From and To may be lost
// without a trace: inline objects and deletes, or for group 0 buckets and settings.
type RecoveredGroup struct {
	Group    uint32    `json:"group"`
	Source   string    `json:"source"` // majority, survivor, backup or empty
	Complete bool      `json:"complete"`
	From     time.Time `json:"from,omitzero"` // zero: since the cluster was created
	To       time.Time `json:"to,omitzero"`
	Buckets  []string  `json:"buckets"` // those that it stores
}

// RecoveredBucket is a bucket that lost its name, or else its objects.
type RecoveredBucket struct {
	Name    string `json:"name"`
	Renamed bool   `json:"renamed"`
}

// The kinds of a RecoveryFinding.
const (
	FindingUnreadable = "unreadable"  // the record survives, but fewer shards than needed do
	FindingUnrecorded = "unrecorded"  // shards survive, but no record refers to them
	FindingOpenUpload = "open-upload" // a part of an upload that is open, but may have been completed
	FindingUnknown    = "unknown"     // it could not be decided; Detail says why
)

// What the key of an unrecorded write has now.
const (
	CurrentNone    = "none"
	CurrentOlder   = "older" // a version from before the recovery
	CurrentNewer   = "newer" // a version written since the recovery
	CurrentUnknown = "unknown"
)

// RecoveryFinding is an object, or one part of a multipart object, that may be lost.
type RecoveryFinding struct {
	Kind    string `json:"kind"`
	Bucket  string `json:"bucket"` // the ID in hex if the cluster no longer has the bucket
	Key     string `json:"key"`
	Part    int    `json:"part,omitempty"`
	Size    int64  `json:"size"` // stored bytes of the object or part
	Blob    string `json:"blob"`
	Shards  int    `json:"shards"` // different ones that were found
	Needed  int    `json:"needed"`
	Current string `json:"current,omitempty"` // only for an unrecorded write
	Detail  string `json:"detail,omitempty"`

	VersionInfo // only if the record survives
}

// RecoveryProgress says how far a comparison has come.
type RecoveryProgress struct {
	Checked  int64   `json:"checked"`  // objects and parts
	Fraction float64 `json:"fraction"` // 0 to 1
}

// Unchecked is a drive or metadata group that could not be read to its end.
type Unchecked struct {
	What  string `json:"what"`
	Error string `json:"error"`
}

// RecoverySummary is the outcome of a comparison. It counts objects, and each part of a multipart object.
type RecoverySummary struct {
	Status RecoveryStatus `json:"status"`

	Readable        int64 `json:"readable"` // without inline objects, which have no shards
	Unreadable      int64 `json:"unreadable"`
	Unrecorded      int64 `json:"unrecorded"`
	UnrecordedBytes int64 `json:"unrecorded_bytes"`
	Unknown         int64 `json:"unknown"`
	OpenUploadParts int64 `json:"open_upload_parts"`
	Garbage         int64 `json:"garbage"` // deleted objects and failed writes that still have shards

	// WithoutKey counts those that have enough shards, but whose master key the node cannot use. They are
	// not in Readable. KeyProblems gives the buckets and causes, and covers inline objects too.
	WithoutKey  int64    `json:"without_key,omitempty"`
	KeyProblems []string `json:"key_problems,omitempty"`

	// Reconciled counts the pairs of a slot and a drive that this run added to the map, and Misplaced those still missing from it.
	Reconciled int `json:"reconciled"`
	Misplaced  int `json:"misplaced"`

	// Relinked counts the records that this run pointed at their re-encoded shards. Unlinked counts those
	// that still need it, which are in no other count and block the finish.
	Relinked int64 `json:"relinked,omitempty"`
	Unlinked int64 `json:"unlinked,omitempty"`

	Unchecked []Unchecked `json:"unchecked"`
	Blockers  []string    `json:"blockers"`          // why the recovery cannot be finished
	Confirm   string      `json:"confirm,omitempty"` // names what finishing deletes; empty if there are blockers
}

// RecoveryEvent is one line of a comparison's stream. It has one field. The last line is a summary or an error.
type RecoveryEvent struct {
	Finding  *RecoveryFinding  `json:"finding,omitempty"`
	Progress *RecoveryProgress `json:"progress,omitempty"`
	Summary  *RecoverySummary  `json:"summary,omitempty"`
	Error    *Error            `json:"error,omitempty"`
}

// RecoveryStatus describes the last disaster recovery.
func (c *Client) RecoveryStatus(ctx context.Context) (RecoveryStatus, error) {
	var v RecoveryStatus
	return v, c.call(ctx, "GET", "/v1/recovery", "", &v)
}

// RecoveryReport is Recoverer.RecoveryReport at the first node that answers.
func (c *Client) RecoveryReport(ctx context.Context, o RecoveryObserver) (RecoverySummary, error) {
	return c.comparison(ctx, "/v1/recovery/report", "", o)
}

// FinishRecovery is Recoverer.FinishRecovery at the first node that answers.
func (c *Client) FinishRecovery(ctx context.Context, confirm string, o RecoveryObserver) (RecoverySummary, error) {
	return c.comparison(ctx, "/v1/recovery/finish", "confirm="+sigv4.EscapeQuery(confirm), o)
}

func (c *Client) comparison(ctx context.Context, path, query string, o RecoveryObserver) (RecoverySummary, error) {
	body, err := c.stream(ctx, "POST", path, query)
	if err != nil {
		return RecoverySummary{}, err
	}
	defer body.Close()
	for decoder := json.NewDecoder(body); err == nil; {
		var e RecoveryEvent
		switch err = decoder.Decode(&e); {
		case err != nil:
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			err = oerr.Errorf("admin.client", oerr.Unavailable, "the node stopped before the comparison was complete: %w", err)
		case e.Summary != nil:
			return *e.Summary, nil
		case e.Error != nil && e.Error.Kind == oerr.PreconditionFailed.String(): // a refusal, such as that no recovery is open
			err = oerr.Errorf("admin.client", oerr.PreconditionFailed, "%s", e.Error.Message)
		case e.Error != nil:
			err = e.Error.asError("the comparison failed")
		case e.Finding != nil:
			err = o.Finding(*e.Finding)
		case e.Progress != nil:
			o.Progress(*e.Progress)
		}
	}
	return RecoverySummary{}, err
}

// SortFindings orders findings by kind, bucket, key and part.
func SortFindings(list []RecoveryFinding) {
	slices.SortFunc(list, func(a, b RecoveryFinding) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Bucket, b.Bucket), cmp.Compare(a.Key, b.Key), cmp.Compare(a.Part, b.Part), cmp.Compare(a.Blob, b.Blob))
	})
}
