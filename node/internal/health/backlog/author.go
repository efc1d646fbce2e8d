package backlog

import (
	"cmp"
	"context"
	"slices"

	"objstore/admin"
	"objstore/cluster"
	"objstore/iam/iamapi"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/node/internal/health/condition"
)

const maxListedRules = 100

// UserID returns the canonical ID of a user, or of root.
func (s *Service) UserID(ctx context.Context, name string) (string, error) {
	if iamapi.IsRootName(name) {
		return cluster.RootID, nil
	}
	v, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return "", err
	}
	user := v.Users[cluster.FoldName(name)]
	if user == nil {
		return "", oerr.Errorf(op, oerr.NoSuchEntity, "no such user: %.70q; see objstore admin user list", name)
	}
	return user.ID, nil
}

// RulesOf returns an author's rules in the groups that answer before ctx ends.
func (s *Service) RulesOf(ctx context.Context, userID string) (rules admin.UserRules) {
	v, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return admin.UserRules{}
	}
	kinds := map[admin.BacklogKind]bool{}
	unanswered := s.eachLog(ctx, v, func(log *bucketLog) {
		deleted := log.Deleted != 0
		for _, sub := range log.Subscribers {
			if sub.Author != userID || sub.Kind == metadata.SubscriberWatch || (deleted && sub.Cursor == log.End) {
				continue
			}
			rule := admin.UserRule{Kind: sub.Kind.String(), Bucket: bucketName(v, &log.LogState), BucketDeleted: deleted, Target: sub.Target}
			at, _ := slices.BinarySearchFunc(rules.List, rule, compareRules)
			rules.Total++
			rules.List = slices.Insert(rules.List, at, rule)[:min(rules.Total, maxListedRules)]
			if !deleted {
				kinds[admin.BacklogKind(rule.Kind)] = true
			}
		}
	})
	rules.Complete = len(unanswered) == 0
	for _, kind := range []admin.BacklogKind{admin.BacklogReplication, admin.BacklogNotification} {
		if kinds[kind] {
			rules.TakeOver = "To take a bucket's rules over with their backlog, set them again with the key of a user who may use their targets:"
			rules.Commands = append(rules.Commands, condition.TakeOverCommand(kind, "BUCKET"))
		}
	}
	return rules
}

func compareRules(a, b admin.UserRule) int {
	return cmp.Or(cmp.Compare(a.Bucket, b.Bucket), cmp.Compare(a.Target, b.Target))
}

// authorName returns the name of a rule's author, or the ID of one who was removed.
func authorName(v *cluster.View, id string) string {
	if id == cluster.RootID {
		return cluster.RootName
	}
	if user := v.UsersByID[id]; user != nil {
		return user.Name
	}
	return id
}
