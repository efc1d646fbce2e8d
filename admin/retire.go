package admin

import (
	"context"
	"fmt"
	"net/url"

	"objstore/admin/internal/display"
)

// RetirementPlan says what the retirement of an erasure profile would do. Sizes are estimates.
type RetirementPlan struct {
	Profile       string   `json:"profile"`
	Target        string   `json:"target"`         // the default profile, which the data would get
	Bytes         uint64   `json:"bytes"`          // of object data, without parity
	Known         bool     `json:"known"`          // false while Bytes is still being counted
	NeededBytes   uint64   `json:"needed_bytes"`   // for the new shards
	ReleasedBytes uint64   `json:"released_bytes"` // by the old shards, after the garbage grace
	FreeBytes     uint64   `json:"free_bytes"`     // the sum over the drives; UsableAfter says what fits
	Survives      []string `json:"survives"`       // what the cluster survives afterwards, in sentences
	Warnings      []string `json:"warnings,omitempty"`
	// UsableAfter is what Info.Usable would be afterwards. It is nil if unknown.
	UsableAfter *UsableSpace `json:"usable_after,omitempty"`
}

// Reencoding is the progress of all retirements of profiles. Sizes exclude parity.
type Reencoding struct {
	DoneBytes      uint64   `json:"done_bytes"` // a new metadata leader lowers it
	RemainingBytes uint64   `json:"remaining_bytes"`
	Known          bool     `json:"known"` // false while RemainingBytes is still being counted
	BytesPerSecond float64  `json:"bytes_per_second"`
	Unreadable     int64    `json:"unreadable"`      // objects or parts that cannot be read, and so block a retirement
	Holds          []string `json:"holds,omitempty"` // why some of the work cannot go on
}

// Progress describes in one line how much is done, how much is left, the rate and the ETA.
func (r *Reencoding) Progress() string {
	if !r.Known {
		return display.Size(r.DoneBytes) + " re-encoded, the rest is not counted yet"
	}
	text := fmt.Sprintf("%s re-encoded, %s left", display.Size(r.DoneBytes), display.Size(r.RemainingBytes))
	if r.BytesPerSecond >= 1 && r.RemainingBytes > 0 {
		text += fmt.Sprintf(", %s/s, ETA %s", display.Size(uint64(r.BytesPerSecond)), display.ETA(float64(r.RemainingBytes)/r.BytesPerSecond))
	}
	return text
}

// RetirementPlan returns what the retirement of a profile, such as "4+2", would do. It changes nothing.
func (c *Client) RetirementPlan(ctx context.Context, profile string) (RetirementPlan, error) {
	var v RetirementPlan
	return v, c.call(ctx, "GET", "/v1/profiles/plan", signedQuery(url.Values{"retire": {profile}}), &v)
}
