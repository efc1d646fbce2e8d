package copier

import (
	"context"
	"encoding/xml"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
)

const (
	TagCountHeader = "X-Amz-Tagging-Count"
	modeHeader     = "X-Amz-Object-Lock-Mode"
	untilHeader    = "X-Amz-Object-Lock-Retain-Until-Date"
	holdHeader     = "X-Amz-Object-Lock-Legal-Hold"
	bypassHeader   = "X-Amz-Bypass-Governance-Retention"

	governance = "GOVERNANCE"
	Compliance = "COMPLIANCE"

	// placeholderUntil marks the governance retention that a copy has until it gets its original's.
	// Without one it would get the bucket's default, which may be impossible to take off.
	placeholderUntil = "2099-12-31T23:59:59.987Z"
)

// Attributes are what can change on an existing version.
type Attributes struct {
	Tags        map[string]string
	Mode, Until string // Until is in TimeLayout; both are empty once the retention has expired
	Hold        bool
	Partial     bool // the source refused to reveal some of them
}

// Digest is equal for equal tags and locks.
func (a Attributes) Digest() string { return a.digest(Written) }

func (a Attributes) digest(f Form) string {
	return f.Digest(fmt.Sprintf("%s %t", f.Quote(a.Tags), a.Hold), a.Mode, a.Until)
}

// Placeholder reports whether a copy still waits for its original's retention.
func (a Attributes) Placeholder() bool { return a.Mode == governance && a.Until == placeholderUntil }

// Irremovable reports whether no right allows deleting the version.
func (a Attributes) Irremovable() bool { return a.Hold || a.Mode == Compliance }

// Unexpired returns a without a retention that has ended.
func (a Attributes) Unexpired() Attributes {
	if a.Until <= time.Now().UTC().Format(TimeLayout) {
		a.Mode, a.Until = "", ""
	}
	return a
}

// Extend returns a with whatever b adds to it: new tags, a hold and a stronger retention.
func (a Attributes) Extend(b Attributes) Attributes {
	tags := map[string]string{}
	maps.Copy(tags, b.Tags)
	maps.Copy(tags, a.Tags)
	a.Tags, a.Hold = tags, a.Hold || b.Hold
	if a.Placeholder() || (b.Until >= a.Until && (a.Mode != Compliance || b.Mode == Compliance)) {
		a.Mode, a.Until = b.Mode, b.Until
	}
	return a
}

type tag struct{ Key, Value string }

type tagging struct {
	XMLName xml.Name `xml:"Tagging"`
	Tags    []tag    `xml:"TagSet>Tag"`
}

// Tags returns the tags of a bucket or a version.
func (s *Store) Tags(ctx context.Context, a Address) (map[string]string, error) {
	var doc tagging
	err := s.Decode(ctx, a, "tagging", &doc)
	tags := map[string]string{}
	for _, t := range doc.Tags {
		tags[t.Key] = t.Value
	}
	return tags, err
}

// SetTags replaces the tags of a bucket or a version.
func (s *Store) SetTags(ctx context.Context, a Address, tags map[string]string) error {
	if len(tags) == 0 {
		return s.SetDocument(ctx, a, "tagging", nil)
	}
	var set tagging
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		set.Tags = append(set.Tags, tag{key, tags[key]})
	}
	doc, err := xml.Marshal(set)
	if err != nil {
		return err
	}
	return s.SetDocument(ctx, a, "tagging", doc)
}

// Attributes reads those of a version with the headers h. Stores leave out the headers that the
// caller may not see, so at the source it asks for each absent one, and gets an answer or a refusal.
func (b *Bucket) Attributes(ctx context.Context, at Address, h http.Header, source bool,
) (a Attributes, err error) {
	a.Partial = b.LocksUnknown
	tolerate := func(err error) error {
		if b.Limited && Denied(err) {
			a.Partial, err = true, nil
		}
		return err
	}
	if count := h.Get(TagCountHeader); count != "0" && (count != "" || (source && !servedByMinIO(h))) { // MinIO always counts
		if a.Tags, err = b.Tags(ctx, at); tolerate(err) != nil {
			return a, err
		}
	}
	// A Replicator outlives the settings that it has read, and object lock can be enabled meanwhile.
	if !b.Locking && (!b.replicating || h.Get(modeHeader)+h.Get(holdHeader) == "") {
		return a, nil
	}
	lock := struct{ Mode, RetainUntilDate, Status string }{
		h.Get(modeHeader), h.Get(untilHeader), h.Get(holdHeader)}
	err = nil
	if source && lock.Mode == "" {
		err = tolerate(b.Decode(ctx, at, "retention", &lock))
	}
	if source && lock.Status == "" && err == nil {
		err = tolerate(b.Decode(ctx, at, "legal-hold", &lock))
	}
	a.Hold = strings.EqualFold(lock.Status, "ON")
	if lock.Mode == "" || err != nil {
		return a, err
	}
	until, err := time.Parse(time.RFC3339, lock.RetainUntilDate)
	if err != nil {
		return a, b.Wrap(Permanentf("read the retention: %w", err))
	}
	if until.After(time.Now()) {
		a.Mode, a.Until = strings.ToUpper(lock.Mode), until.UTC().Format(TimeLayout)
	}
	return a, nil
}

// SetAttributes writes those attributes of a version that differ.
func (s *Store) SetAttributes(ctx context.Context, at Address, have, want Attributes) (err error) {
	if have.Hold != want.Hold { // first, while the placeholder still protects the copy
		doc := "<LegalHold><Status>OFF</Status></LegalHold>"
		if want.Hold {
			doc = "<LegalHold><Status>ON</Status></LegalHold>"
		}
		err = s.SetDocument(ctx, at, "legal-hold", []byte(doc))
	}
	if err == nil && (have.Mode != want.Mode || have.Until != want.Until) {
		doc := NewElement("Retention", "")
		if want.Mode != "" {
			doc.Children = []Element{NewElement("Mode", want.Mode), NewElement("RetainUntilDate", want.Until)}
		}
		err = s.SetDocument(ctx, at, "retention", doc.Bytes())
	}
	if err == nil && !maps.Equal(have.Tags, want.Tags) {
		err = s.SetTags(ctx, at, want.Tags)
	}
	return err
}
