package backlog

import (
	"context"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/base/parallel"
	"objstore/internal/edge/arn"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/node/internal/health/condition"
)

const (
	groupTimeout = 8 * time.Second // outlasts an election; a group that is down must not fail the whole list
	pageLogs     = 100             // buckets in one query; a page of the list has fewer than twice as many
)

// groupsFrom returns the groups that hold buckets, in order, starting with first.
func groupsFrom(v *cluster.View, first ident.Group) []ident.Group {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(v.Groups)), func(g ident.Group) bool { return g < max(first, 1) })
}

// eachGroup calls ask for all groups at once, and returns those for which it failed.
func eachGroup(ctx context.Context, groups []ident.Group, ask func(ctx context.Context, i int) error) []admin.UnansweredGroup {
	ctx, cancel := context.WithTimeout(ctx, groupTimeout)
	defer cancel()
	errs := make([]error, len(groups))
	parallel.For(len(groups), len(groups), func(i int) { errs[i] = ask(ctx, i) })
	unanswered := []admin.UnansweredGroup{}
	for i, err := range errs {
		if err != nil {
			unanswered = append(unanswered, admin.UnansweredGroup{Group: uint32(groups[i]), Error: oerr.Message(err)})
		}
	}
	return unanswered
}

func unknown(what string, g admin.UnansweredGroup) error {
	return oerr.Errorf(op, oerr.Unavailable, "%s unknown, because metadata group %d did not answer; check objstore admin info: %s", what, g.Group, g.Error)
}

func (s *Service) logsAfter(ctx context.Context, g ident.Group, after string) (*metadata.Answer, error) {
	return s.deps.Router.GroupQuery(ctx, g, &metadata.Query{Op: metadata.QueryLogs, After: after, Max: pageLogs})
}

// scan reads all logs of some groups, and holds one page of each at a time. It calls read
// concurrently, and visit for one result after another.
func scan[T any](ctx context.Context, s *Service, groups []ident.Group,
	read func(context.Context, ident.Group, []metadata.LogState) ([]T, error), visit func(*T)) []admin.UnansweredGroup {
	var visiting sync.Mutex
	return eachGroup(ctx, groups, func(ctx context.Context, i int) error {
		for after, more := "", true; more; {
			page, err := s.logsAfter(ctx, groups[i], after)
			if err != nil {
				return err
			}
			results, err := read(ctx, groups[i], page.Logs)
			if err != nil {
				return err
			}
			visiting.Lock()
			for j := range results {
				visit(&results[j])
			}
			visiting.Unlock()
			after, more = page.Next, page.Truncated
		}
		return nil
	})
}

// bucketLog is a change log, and the group that has it.
type bucketLog struct {
	metadata.LogState
	group ident.Group
}

func (s *Service) eachLog(ctx context.Context, v *cluster.View, visit func(*bucketLog)) []admin.UnansweredGroup {
	return scan(ctx, s, groupsFrom(v, 1), func(_ context.Context, g ident.Group, page []metadata.LogState) (logs []bucketLog, _ error) {
		for _, log := range page {
			logs = append(logs, bucketLog{log, g})
		}
		return logs, nil
	}, visit)
}

func (s *Service) eachBacklog(ctx context.Context, v *cluster.View, groups []ident.Group, visit func(*admin.Backlog)) []admin.UnansweredGroup {
	return scan(ctx, s, groups, func(ctx context.Context, g ident.Group, logs []metadata.LogState) ([]admin.Backlog, error) {
		return s.describeAll(ctx, v, g, logs, "")
	}, visit)
}

// Summary adds up all backlogs for the cluster's condition.
func (s *Service) Summary(ctx context.Context, v *cluster.View) (sum condition.Backlogs) {
	sum.Incomplete = len(s.eachBacklog(ctx, v, groupsFrom(v, 1), sum.Add)) > 0
	return sum
}

// BucketsUsing returns the buckets that have a rule for a target, or that were deleted and still
// have events to send there, named as in the status table. It fails unless every group answers.
func (s *Service) BucketsUsing(ctx context.Context, target string) (buckets []string, err error) {
	v, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return nil, err
	}
	unanswered := s.eachLog(ctx, v, func(log *bucketLog) {
		for _, sub := range log.Subscribers {
			if sub.Target == target && (log.Deleted == 0 || sub.Cursor < log.End) {
				b := admin.Backlog{Bucket: bucketName(v, &log.LogState), BucketDeleted: log.Deleted != 0}
				buckets = append(buckets, b.From())
			}
		}
	})
	if len(unanswered) > 0 {
		return nil, unknown("the buckets that use the target are", unanswered[0])
	}
	slices.Sort(buckets)
	return slices.Compact(buckets), nil
}

// Cursors are the number of a part of a list, such as a group, and metadata's cursor within it.
func formatCursor(part uint32, after string) string { return fmt.Sprintf("%d.%x", part, after) }

func parseCursor(text string) (part uint32, after string, err error) {
	if text == "" {
		return 0, "", nil
	}
	number, rest, ok := strings.Cut(text, ".")
	n, badNumber := strconv.ParseUint(number, 10, 32)
	raw, badRest := hex.DecodeString(rest)
	if !ok || badNumber != nil || badRest != nil {
		return 0, "", oerr.Errorf(op, oerr.InvalidArgument, "after: invalid value %.40q; use the cursor of the previous page", text)
	}
	return uint32(n), string(raw), nil
}

// Backlogs implements server.BacklogManager. Pages follow the groups and their spans, because an
// order by name would make each page read everything.
func (s *Service) Backlogs(ctx context.Context, q admin.BacklogQuery) (list admin.BacklogList, err error) {
	first, after, err := parseCursor(q.After)
	if err != nil {
		return list, err
	}
	v, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return list, err
	}
	var logs map[ident.Group][]metadata.LogState
	if q.Bucket == "" {
		logs, list.Unanswered, list.Next = s.pageOfLogs(ctx, v, ident.Group(first), after)
	} else if logs, list.Unanswered, err = s.logsOf(ctx, v, q.Bucket); err != nil {
		return list, err
	}
	groups := slices.Sorted(maps.Keys(logs))
	found := make([][]admin.Backlog, len(groups))
	unanswered := eachGroup(ctx, groups, func(ctx context.Context, i int) (err error) {
		found[i], err = s.describeAll(ctx, v, groups[i], logs[groups[i]], q.Kind)
		return err
	})
	list.Add(admin.BacklogList{Backlogs: slices.Concat(found...), Unanswered: unanswered, Next: list.Next})
	list.Sort()
	return list, nil
}

func (s *Service) pageOfLogs(ctx context.Context, v *cluster.View, first ident.Group, after string) (
	logs map[ident.Group][]metadata.LogState, unanswered []admin.UnansweredGroup, next string) {
	groups, cursors := groupsFrom(v, first), map[ident.Group]string{first: after}
	pages := make([]*metadata.Answer, len(groups))
	unanswered = eachGroup(ctx, groups, func(ctx context.Context, i int) (err error) {
		pages[i], err = s.logsAfter(ctx, groups[i], cursors[groups[i]])
		return err
	})
	logs, taken := map[ident.Group][]metadata.LogState{}, 0
	for i, page := range pages {
		if page == nil || (len(page.Logs) == 0 && !page.Truncated) {
			continue
		}
		if taken >= pageLogs {
			return logs, unanswered, formatCursor(uint32(groups[i]), "")
		}
		logs[groups[i]], taken = page.Logs, taken+len(page.Logs)
		if page.Truncated {
			return logs, unanswered, formatCursor(uint32(groups[i]), page.Next)
		}
	}
	return logs, unanswered, ""
}

// logsOf returns the log of a bucket. If there is no such bucket, it looks for deleted ones. Those
// can be in any group, and the status of an existing bucket must depend only on its own group.
func (s *Service) logsOf(ctx context.Context, v *cluster.View, name string) (
	logs map[ident.Group][]metadata.LogState, unanswered []admin.UnansweredGroup, err error) {
	logs = map[ident.Group][]metadata.LogState{}
	add := func(log *bucketLog) {
		if bucketName(v, &log.LogState) == name && len(logs[log.group]) < pageLogs {
			logs[log.group] = append(logs[log.group], log.LogState)
		}
	}
	log, missing := locate(v, name)
	if missing != nil {
		if unanswered = s.eachLog(ctx, v, add); len(logs)+len(unanswered) == 0 {
			return nil, nil, missing
		}
		return logs, unanswered, nil
	}
	unanswered = eachGroup(ctx, []ident.Group{log.group}, func(ctx context.Context, _ int) error {
		if err = s.readLog(ctx, log); err == nil {
			add(log)
		}
		return err
	})
	if oerr.Is(err, oerr.NoSuchBucket) {
		return nil, nil, err
	}
	return logs, unanswered, nil
}

// locate returns a bucket's log without its state, which is enough to address it.
func locate(v *cluster.View, name string) (*bucketLog, error) {
	b := v.Buckets[name]
	if b == nil || b.State == cluster.BucketCreating {
		return nil, oerr.Errorf(op, oerr.NoSuchBucket, "there is no bucket %.70q; see objstore admin bucket list", name)
	}
	span := b.SpanOf("")
	return &bucketLog{metadata.LogState{Span: metadata.Span{Bucket: b.ID, Generation: span.Generation}}, span.Group}, nil
}

func (s *Service) readLog(ctx context.Context, log *bucketLog) error {
	a, err := s.deps.Router.GroupQuery(ctx, log.group, log.Query(metadata.QueryLog))
	if err != nil {
		return err
	}
	if len(a.Logs) != 1 {
		return oerr.Errorf(op, oerr.Internal, "the answer has %d logs, expected 1", len(a.Logs))
	}
	log.LogState = a.Logs[0]
	return nil
}

// AcknowledgeMissed implements server.BacklogManager. It covers deleted buckets of the same name too,
// whose warnings could otherwise not be cleared. Events that are missed meanwhile stay counted.
func (s *Service) AcknowledgeMissed(ctx context.Context, bucket, target string) (done admin.Acknowledgement, err error) {
	if target != "" {
		if target, _, err = arn.Parse(target); err != nil {
			return done, oerr.E(op, oerr.InvalidArgument, err)
		}
	}
	v, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return done, err
	}
	var logs []bucketLog
	unanswered := s.eachLog(ctx, v, func(log *bucketLog) {
		log.Subscribers = slices.DeleteFunc(log.Subscribers, func(sub metadata.Subscriber) bool {
			return sub.Kind != metadata.SubscriberNotification || (target != "" && !strings.EqualFold(sub.Target, target))
		})
		if len(log.Subscribers) > 0 && bucketName(v, &log.LogState) == bucket {
			logs = append(logs, *log)
		}
	})
	if len(unanswered) > 0 {
		return done, unknown("the missed events are", unanswered[0])
	}
	if len(logs) == 0 {
		return done, oerr.Errorf(op, oerr.NoSuchEntity, "bucket %.70q has no such notification rule; see objstore admin notification status", bucket)
	}
	for _, log := range logs {
		for _, sub := range log.Subscribers {
			seen := metadata.SeenGaps{Name: sub.Name, ID: sub.ID, Gaps: sub.Gaps, Missed: sub.Missed}
			if seen.Missed == 0 {
				continue
			}
			if _, err := s.deps.Router.GroupCommand(ctx, log.group, log.Command(metadata.OpAcknowledgeGaps, metadata.LogCommand{Seen: seen})); err != nil {
				return done, err
			}
			done.Missed += seen.Missed
		}
	}
	return done, nil
}
