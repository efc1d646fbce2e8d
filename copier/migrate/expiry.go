package migrate

import (
	"context"
	"encoding/xml"
	"fmt"
	"slices"
	"time"

	"objstore/bucket/lifecycle"
	"objstore/copier"
	"objstore/metadata"
)

// A copy is as old as its original, so the lifecycle rules here can be due when it arrives. With the
// source's own rules that is intended. With any others, the run would succeed and its copies vanish.

// parseLifecycle returns the rules of a document, or the destination's reason to refuse it.
func parseLifecycle(doc []byte) (*lifecycle.Config, error) {
	var root lifecycle.Element
	if err := xml.Unmarshal(doc, &root); err != nil {
		return nil, err
	}
	config, err := lifecycle.FromXML(&root)
	if err == nil {
		_, err = config.Encode()
	}
	return config, err
}

// loadExpiry reads the lifecycle rules that are in force while the objects are copied. earlier is
// the digest of those that an earlier run wrote, which a dry run leaves in force.
func (b *bucketSync) loadExpiry(ctx context.Context, earlier string) error {
	if !b.keepTimes || b.dst.Absent {
		return nil
	}
	doc, err := b.dst.Document(ctx, b.dst.Self(), "lifecycle")
	if len(doc) == 0 {
		return err
	}
	config, err := parseLifecycle(doc)
	if err != nil {
		return fmt.Errorf("read the lifecycle rules here: %w", err)
	}
	b.expiry = config.Schedule(lifecycle.Day)
	b.sourceExpiry = slices.Contains([]string{earlier, b.record["lifecycle"]}, fingerprint(doc))
	if !b.sourceExpiry {
		b.note(Changed, "the lifecycle rules here are not the source's, and count days from the source's times")
	}
	return nil
}

// dueRule returns the rule that would delete a version now, or nil. newer is the rest of its history.
func (k *keySync) dueRule(v copier.Version, newer []copier.Version, tags map[string]string) *lifecycle.Rule {
	subject := lifecycle.Version{Key: k.dst.Stored(k.key), Size: v.Size, DeleteMarker: v.Marker}
	for name, value := range tags {
		subject.Tags = append(subject.Tags, metadata.Pair{Name: name, Value: value})
	}
	expiry := k.expiry.Current(subject, v.Modified.UnixMilli())
	if len(newer) > 0 {
		expiry = k.expiry.Noncurrent(subject, newer[0].Modified.UnixMilli(), len(newer)-1)
	}
	if !expiry.Reached(time.Now().UnixMilli()) {
		return nil
	}
	return expiry.Rule
}

// checkExpiry refuses a copy that a rule made here would delete at once.
func (k *keySync) checkExpiry(o *copier.Original, newer []copier.Version) error {
	if k.expiry == nil || k.sourceExpiry {
		return nil
	}
	if rule := k.dueRule(o.Version, newer, o.Attrs.Tags); rule != nil {
		return copier.Permanentf("it is so old that the lifecycle rule %q here would delete it at once; "+
			"change the rule, or pass --new-times", rule.ID)
	}
	return nil
}

// withoutExpired drops the start of the source's history if the source's own rules have deleted it
// here. The source does the same when its scanner gets there, which can be days later.
func (k *keySync) withoutExpired(src []copier.Version, dst []*local) []copier.Version {
	if k.expiry == nil || !k.sourceExpiry || k.src.Locking || len(dst) == 0 {
		return src
	}
	n := slices.IndexFunc(src, dst[0].copies)
	for i := range max(n, 0) {
		if k.dueRule(src[i], src[i+1:], nil) == nil {
			return src
		}
	}
	if n > 0 {
		k.note(Changed, "its oldest versions have expired here, and are due at the source")
	}
	return src[max(n, 0):]
}
