package buckets

import (
	"fmt"
	"strings"
	"time"

	"objstore/bucket/lifecycle"
	"objstore/console/internal/ui"
)

// ruleText says in plain words what a lifecycle rule does.
type ruleText struct {
	ID, Version string
	Enabled     bool
	Deletes     bool // it is enabled, and expires objects or versions
	Scope       string
	Effects     []string
	Warning     string
}

// Digest changes with the rule, and with what the user is told about it.
func (t *ruleText) Digest() string { return fingerprint(fmt.Append(nil, t.Version, t.Effects)) }

func ruleVersion(r *lifecycle.Rule) string {
	return fingerprint((&lifecycle.Config{Rules: []lifecycle.Rule{*r}}).XML())
}

func describeRule(r *lifecycle.Rule, state versioning) *ruleText {
	t := &ruleText{ID: r.ID, Version: ruleVersion(r), Enabled: r.Enabled, Scope: "The whole bucket", Warning: r.PrefixWarning()}
	if all := conditions(&r.Filter); len(all) > 0 {
		t.Scope = "Objects " + strings.Join(all, " and ")
	}
	if r.Days != nil || r.Date != nil {
		t.Effects = append(t.Effects, describeExpiration(r, state))
	}
	if r.NoncurrentDays != nil || r.KeepNewer != nil {
		text := "Permanently deletes old versions"
		if r.NoncurrentDays != nil {
			text += " " + ui.Plural(*r.NoncurrentDays, "day") + " after they were replaced or deleted"
		}
		if r.KeepNewer != nil && *r.KeepNewer > 0 {
			text += fmt.Sprintf(", except the newest %d of each object", *r.KeepNewer)
		}
		t.Effects = append(t.Effects, text+".")
	}
	t.Deletes = r.Enabled && len(t.Effects) > 0
	if r.ExpiredMarker != nil && *r.ExpiredMarker {
		t.Effects = append(t.Effects, "Removes delete markers that have no versions left.")
	}
	if r.AbortDays != nil {
		t.Effects = append(t.Effects, "Aborts unfinished uploads "+ui.Plural(*r.AbortDays, "day")+" after they began, and deletes their parts.")
	}
	return t
}

// conditions describes each condition of a filter.
func conditions(f *lifecycle.Filter) (all []string) {
	if f.Prefix != nil && *f.Prefix != "" {
		all = append(all, "whose key starts with “"+markSpaces(*f.Prefix)+"”")
	}
	for _, tag := range f.Tags {
		all = append(all, "with the tag “"+markSpaces(tag.Key)+"” = “"+markSpaces(tag.Value)+"”")
	}
	if f.LargerThan != nil {
		all = append(all, "larger than "+exactSize(*f.LargerThan))
	}
	if f.SmallerThan != nil {
		all = append(all, "smaller than "+exactSize(*f.SmallerThan))
	}
	return all
}

func describeExpiration(r *lifecycle.Rule, state versioning) string {
	var when string
	switch {
	case r.Days != nil:
		when = ui.Plural(*r.Days, "day") + " after they were written."
	case r.Date.After(time.Now()):
		when = "from " + formatDate(*r.Date) + " on, however new they are."
	default:
		when = "now, however new they are, because " + formatDate(*r.Date) + " has begun."
	}
	switch state {
	case versioningOff:
		return "Permanently deletes objects " + when
	case versioningEnabled:
		return "Deletes objects " + when + " Their data remains as old versions, until a rule or a user deletes those."
	default:
		return "Deletes objects " + when + " " + state.DeleteEffect()
	}
}
