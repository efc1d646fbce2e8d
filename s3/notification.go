package s3

import (
	"errors"
	"maps"
	"net/http"
	"slices"

	"objstore/bucket/event"
	"objstore/iam"
	"objstore/internal/edge/arn"
	"objstore/metadata"
	"objstore/s3/apierr"
)

const (
	// maxNotificationXML bounds the rules as they are returned. A request may be twice as long, so
	// that whatever was read can be edited and put again.
	maxNotificationXML = 64 << 10
	// notificationAnswerBytes covers those rules as stored, as decoded, and as XML.
	notificationAnswerBytes = 16 * maxNotificationXML
)

func getBucketNotification(q *request) error {
	if err := q.hold(notificationAnswerBytes); err != nil {
		return err
	}
	log, err := q.h.deps.Engine.ChangeLog(q.ctx(), q.bucket)
	if err != nil {
		return err
	}
	var all event.Rules
	for _, s := range log.Subscribers {
		if s.Kind != metadata.SubscriberNotification {
			continue
		}
		rules, err := event.Decode(s.Config)
		if err != nil {
			return &apierr.Error{Code: apierr.InternalError, Err: err,
				Detail: "This node cannot read the bucket's notification rules. Upgrade it, or put the rules again."}
		}
		all = append(all, rules...)
	}
	document, err := all.XML()
	if err != nil {
		return err
	}
	q.shrink(int64(cap(document)))
	q.send(http.StatusOK, "application/xml", document)
	return nil
}

// putBucketNotification sends no test event, so rules can be changed while a target is down.
func putBucketNotification(q *request) error {
	rules, err := q.readNotificationRules()
	if err != nil {
		return err
	}
	subscribers, err := q.notificationSubscribers(rules)
	if err != nil {
		return err
	}
	if err := q.h.deps.Engine.SetNotifications(q.ctx(), q.bucket, subscribers); err != nil {
		return err
	}
	return q.sendEmpty(http.StatusOK)
}

func (q *request) readNotificationRules() (event.Rules, error) {
	var root event.Element
	if err := q.readRequiredXML(2*maxNotificationXML, false, &root); err != nil {
		return nil, err
	}
	rules, err := root.Rules()
	if err != nil {
		code := apierr.InvalidArgument
		if errors.Is(err, event.ErrMalformed) {
			code = apierr.MalformedXML
		} else if errors.Is(err, event.ErrEventBridge) {
			code = apierr.NotImplemented
		}
		return nil, apierr.Errorf(code, "Invalid notification configuration: %v.", err)
	}
	document, err := rules.XML()
	if len(document) > maxNotificationXML {
		return nil, apierr.Errorf(apierr.InvalidArgument,
			"The notification rules take %d bytes; the limit is %d.", len(document), maxNotificationXML)
	}
	return rules, err
}

// notificationSubscribers groups rules by their target. The caller must be allowed to use each
// target, and becomes the author of all rules.
func (q *request) notificationSubscribers(rules event.Rules) (subscribers []metadata.Subscriber, _ error) {
	names, byTarget := map[string]string{}, map[string]event.Rules{}
	for _, r := range rules {
		if names[r.ARN] == "" {
			t, err := q.resolveTarget(r.ARN)
			if err != nil {
				return nil, err
			}
			if t.Kind == arn.S3 {
				return nil, apierr.Errorf(apierr.InvalidArgument,
					"Target %s receives replicas. Name a target that was added with --webhook or --nats.", t.Name)
			}
			names[r.ARN] = t.Name
		}
		byTarget[names[r.ARN]] = append(byTarget[names[r.ARN]], r)
	}
	if len(byTarget) > metadata.MaxNotificationSubscribers {
		return nil, apierr.Errorf(apierr.InvalidArgument,
			"The rules name %d targets; the limit is %d.", len(byTarget), metadata.MaxNotificationSubscribers)
	}
	for _, name := range slices.Sorted(maps.Keys(byTarget)) {
		rule := iam.Rule{Bucket: q.bucket, Target: name, Events: byTarget[name].Prefixes()}
		if err := q.admitRule(&rule); err != nil {
			return nil, err
		}
		config, err := byTarget[name].Encode()
		if err != nil {
			return nil, err
		}
		subscribers = append(subscribers, metadata.Subscriber{Name: name, Target: name, Author: rule.Author, Origin: rule.Origin, Config: config})
	}
	return subscribers, nil
}
