package replication

import (
	"context"

	"objstore/bucket/event"
	"objstore/iam"
	"objstore/metadata"
	"objstore/replication/internal/delivery"
)

// authors puts stored rules to the check that admitted them; see iam.Rule.
type authors struct{ authority *iam.Authority }

func (a authors) newCheck() delivery.Check {
	guard := iam.RuleGuard{Authority: a.authority}
	return func(ctx context.Context, sub *delivery.Subscription) error {
		addPrefixes := addEvents
		if sub.Subscriber.Kind == metadata.SubscriberReplication {
			addPrefixes = addCopies
		}
		rule := ruleOf(sub)
		if err := addPrefixes(&rule, sub); err != nil {
			return err
		}
		return guard.Check(ctx, sub.Bucket, rule)
	}
}

// hides implements notify.Hides.
func (a authors) hides(sub *delivery.Subscription, checked, other string) bool {
	rule := ruleOf(sub)
	rule.Events = []string{checked}
	return a.authority.HidesPrefix(sub.Bucket, rule, other)
}

func ruleOf(sub *delivery.Subscription) iam.Rule {
	s := &sub.Subscriber
	return iam.Rule{Author: s.Author, Origin: s.Origin, Bucket: sub.BucketName, Target: s.Target}
}

func addEvents(rule *iam.Rule, sub *delivery.Subscription) error {
	rules, err := event.Decode(sub.Subscriber.Config)
	rule.Events = rules.Prefixes()
	return err
}

func addCopies(rule *iam.Rule, sub *delivery.Subscription) error {
	// An older release may have stored this rule, and copied the part that its author may still read.
	// An upgrade must not stop that. Each read is authorized in any case.
	if rule.Origin.IsZero() {
		return nil
	}
	stored, err := sub.Ask(&metadata.Query{Op: metadata.QueryRetries, Max: 1})
	if err != nil {
		return err
	}
	if stored.Replication == nil {
		return delivery.ErrRestart
	}
	for _, f := range stored.Replication.State.Rule.Filters {
		rule.Copies = append(rule.Copies, f.Prefix)
	}
	status, err := sub.Ask(&metadata.Query{Op: metadata.QueryBucket})
	if err != nil {
		return err
	}
	rule.Locked = status.Buckets[0].Settings.Lock.Enabled
	return nil
}
