package access

import (
	"fmt"
	"net/netip"
	"net/url"
	"strings"

	"objstore/admin"
	"objstore/console/internal/ui"
	"objstore/internal/base/parse"
	"objstore/internal/oerr"
)

// readChange returns the change that a form describes. A field that the form lacks changes nothing.
func readChange(form url.Values) (admin.AccessChange, error) {
	change := admin.AccessChange{Attach: form["attach"], Detach: form["detach"], Revoke: form["revoke"], Join: form["join"], Leave: form["leave"]}
	bucket, err := parse.Bucket(form.Get("bucket"))
	if err != nil {
		return change, ui.Invalid("Bucket: %v.", err)
	}
	if bucket != "" {
		change.Grant = []admin.Grant{{Bucket: bucket, Write: form.Get("access") == "read-write"}}
	}
	if form.Has("disabled") {
		disabled, err := parse.Switch(form.Get("disabled"))
		if err != nil {
			return change, ui.Invalid("Disabled: %v.", err)
		}
		change.Disabled = &disabled
	}
	if form.Has("networks") {
		networks := []netip.Prefix{}
		if text := parse.Trim(form.Get("networks")); text != "" {
			if networks, err = parse.Networks(text); err != nil {
				return change, ui.Invalid("RDMA networks: %v.", err)
			}
		}
		if networksText(networks) != form.Get("shown-networks") {
			change.RDMANetworks = &networks
		}
	}
	return change, nil
}

func networksText(networks []netip.Prefix) string {
	texts := make([]string, len(networks))
	for i, network := range networks {
		texts[i] = network.String()
	}
	return strings.Join(texts, ", ")
}

// describe returns the notice for a change to the user or group with a name.
func describe(name string, change admin.AccessChange) string {
	var sentences []string
	add := func(format string, items ...string) {
		for _, item := range items {
			sentences = append(sentences, fmt.Sprintf(format, item, name))
		}
	}
	add("Attached policy %s to %s.", change.Attach...)
	add("Detached policy %s from %s.", change.Detach...)
	for _, g := range change.Grant {
		add("Granted %s to %s.", grantLevel(g)+" access to bucket "+g.Bucket)
	}
	add("Removed the grant for bucket %s from %s.", change.Revoke...)
	add("Added %[2]s to group %[1]s.", change.Join...)
	add("Removed %[2]s from group %[1]s.", change.Leave...)
	switch {
	case change.Disabled == nil:
	case *change.Disabled:
		add("%s user %s. Its keys no longer work.", "Disabled")
	default:
		add("%s user %s.", "Enabled")
	}
	if change.RDMANetworks != nil {
		add("%s the RDMA networks of %s.", "Saved")
	}
	if len(sentences) == 0 {
		return "Nothing was changed."
	}
	return strings.Join(sentences, " ")
}

// missingBuckets points out a mistyped bucket, in sentences that start with a space. A grant for a future bucket is valid.
func missingBuckets(c *ui.Call, change admin.AccessChange) string {
	var note strings.Builder
	for _, g := range change.Grant {
		if !c.Viewer.Can("admin:GetBucket", "", "") {
			break
		}
		if _, err := c.Admin().Bucket(c.R.Context(), g.Bucket); oerr.Is(err, oerr.NoSuchBucket) {
			fmt.Fprintf(&note, " Bucket %s does not exist yet.", g.Bucket)
		}
	}
	return note.String()
}
