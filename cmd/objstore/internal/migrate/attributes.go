package migrate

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
	tagCountHeader = "X-Amz-Tagging-Count"
	modeHeader     = "X-Amz-Object-Lock-Mode"
	untilHeader    = "X-Amz-Object-Lock-Retain-Until-Date"
	holdHeader     = "X-Amz-Object-Lock-Legal-Hold"
	bypassHeader   = "X-Amz-Bypass-Governance-Retention"

	governance = "GOVERNANCE"
	compliance = "COMPLIANCE"

	// placeholderUntil marks the governance retention that a copy has until it gets its original's.
	// Without one it would get the bucket's default, which may be impossible to take off.
	placeholderUntil = "2099-12-31T23:59:59.987Z"
)

// attributes are what can change on an existing version.
type attributes struct {
	tags        map[string]string
	mode, until string // until is in timeLayout; both are empty once the retention has expired
	hold        bool
	partial     bool // the source refused to reveal some of them
}

func (a attributes) digest() string {
	return digest(fmt.Sprintf("%q %t", a.tags, a.hold), a.mode, a.until)
}

func (a attributes) placeholder() bool { return a.mode == governance && a.until == placeholderUntil }
func (a attributes) irremovable() bool { return a.hold || a.mode == compliance }

// extend returns a with whatever b adds to it: new tags, a hold and a stronger retention.
func (a attributes) extend(b attributes) attributes {
	tags := map[string]string{}
	maps.Copy(tags, b.tags)
	maps.Copy(tags, a.tags)
	a.tags, a.hold = tags, a.hold || b.hold
	if a.placeholder() || b.until >= a.until && (a.mode != compliance || b.mode == compliance) {
		a.mode, a.until = b.mode, b.until
	}
	return a
}

type tag struct{ Key, Value string }

type tagging struct {
	XMLName xml.Name `xml:"Tagging"`
	Tags    []tag    `xml:"TagSet>Tag"`
}

func (s *store) tags(ctx context.Context, a address) (map[string]string, error) {
	var doc tagging
	err := s.decode(ctx, a, "tagging", &doc)
	tags := map[string]string{}
	for _, t := range doc.Tags {
		tags[t.Key] = t.Value
	}
	return tags, err
}

func (s *store) setTags(ctx context.Context, a address, tags map[string]string) error {
	if len(tags) == 0 {
		return s.setDocument(ctx, a, "tagging", nil)
	}
	var set tagging
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		set.Tags = append(set.Tags, tag{key, tags[key]})
	}
	doc, err := xml.Marshal(set)
	if err != nil {
		return err
	}
	return s.setDocument(ctx, a, "tagging", doc)
}

// attributes reads those of a version with the headers h. Stores leave out the headers that the
// caller may not see, so at the source it asks for each absent one, and gets an answer or a refusal.
func (b *storedBucket) attributes(ctx context.Context, at address, h http.Header, source bool,
) (a attributes, err error) {
	a.partial = b.locksUnknown
	tolerate := func(err error) error {
		if b.limited && denied(err) {
			a.partial, err = true, nil
		}
		return err
	}
	if h.Get(tagCountHeader) != "" || source && !servedByMinIO(h) { // MinIO always counts
		if a.tags, err = b.tags(ctx, at); tolerate(err) != nil {
			return a, err
		}
	}
	if !b.locking {
		return a, nil
	}
	lock := struct{ Mode, RetainUntilDate, Status string }{
		h.Get(modeHeader), h.Get(untilHeader), h.Get(holdHeader)}
	err = nil
	if source && lock.Mode == "" {
		err = tolerate(b.decode(ctx, at, "retention", &lock))
	}
	if source && lock.Status == "" && err == nil {
		err = tolerate(b.decode(ctx, at, "legal-hold", &lock))
	}
	if a.hold = strings.EqualFold(lock.Status, "ON"); lock.Mode == "" || err != nil {
		return a, err
	}
	until, err := time.Parse(time.RFC3339, lock.RetainUntilDate)
	if err != nil {
		return a, b.wrap(permanentf("read the retention: %w", err))
	}
	if until.After(time.Now()) {
		a.mode, a.until = strings.ToUpper(lock.Mode), until.UTC().Format(timeLayout)
	}
	return a, nil
}

// syncAttributes gives a copy its original's attributes. If they are no longer those that it was
// made with, a user may have set them, and they are only added to.
func (k *keySync) syncAttributes(ctx context.Context, l *local) error {
	have, want := l.attrs, l.original
	if have.digest() == want.digest() {
		return nil
	}
	if want.until <= time.Now().UTC().Format(timeLayout) { // it ended during the copy
		want.mode, want.until = "", ""
	}
	extended := have.extend(want)
	if want.partial {
		want = extended
	}
	if have.mode == compliance && (want.mode != compliance || want.until < have.until) {
		k.note(Skipped, "has a compliance retention here that the source lacks")
		want.mode, want.until = have.mode, have.until
	}
	switch {
	case extended.digest() == want.digest(), l.own() && !l.retagged():
	case l.otherSource:
		want = extended
	case !k.Overwrite:
		k.note(Skipped, "has tags or a lock here that the source lacks; --overwrite replaces the tags")
		want = extended
	default:
		if extended.hold && !want.hold {
			k.note(Skipped, "has a legal hold here that the source lacks; no flag lifts it")
			want.hold = true
		}
		if extended.until != want.until && !k.BypassGovernance {
			k.note(Skipped, "has a longer governance retention here; --bypass-governance replaces it with the source's")
			want.mode, want.until = extended.mode, extended.until
		}
	}
	if err := k.setAttributes(ctx, k.dst.at(k.key, l.version), have, want); err != nil {
		return err
	}
	if l.attrs = want; !l.written && have.digest() != want.digest() {
		k.log.add(Counts{Updated: 1})
	}
	return nil
}

func (k *keySync) setAttributes(ctx context.Context, at address, have, want attributes) (err error) {
	if k.DryRun {
		return nil
	}
	if have.hold != want.hold { // first, while the placeholder still protects the copy
		doc := "<LegalHold><Status>OFF</Status></LegalHold>"
		if want.hold {
			doc = "<LegalHold><Status>ON</Status></LegalHold>"
		}
		err = k.dst.setDocument(ctx, at, "legal-hold", []byte(doc))
	}
	if err == nil && (have.mode != want.mode || have.until != want.until) {
		doc := newElement("Retention", "")
		if want.mode != "" {
			doc.Children = []element{newElement("Mode", want.mode), newElement("RetainUntilDate", want.until)}
		}
		err = k.dst.setDocument(ctx, at, "retention", doc.bytes())
	}
	if err == nil && !maps.Equal(have.tags, want.tags) {
		err = k.dst.setTags(ctx, at, want.tags)
	}
	return err
}
