package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/admin/watch"
	"objstore/internal/base/parse"
	"objstore/internal/base/plural"
	"objstore/internal/oerr"
)

// Exit statuses of admin replication.
const (
	exitWaitTimeout = 4
	exitWaitPaused  = 5
	exitWaitBlocked = 6
)

const helpNoRule = "no such bucket, or it has no replication rule"

func newAdminReplication(e env) *cobra.Command {
	return newAccessParent(e, "replication", "watch and control the copying of buckets to another site", `
Show how far the replication of each bucket is behind, wait for it, pause it, or compare both sites again.
To start replicating, add a target with objstore admin target add, and call PutBucketReplication with an S3 client.`,
		backlogStatusCommand(admin.BacklogReplication), replicationWaitCommand(), replicationFailedCommand(), replicationResolveCommand(),
		replicationChangeCommand(admin.ReplicationResync, "compare the whole bucket with its copy again", `
Start a walk that compares every version with the destination, and copies what is missing there. Use it after the
destination has lost data. It also finds the keys that the two sites serve differently, and sets the copies' tags to the
source's. It deletes no version, and weakens no lock. The command returns at once; objstore admin replication wait
follows the walk.`),
		replicationChangeCommand(admin.ReplicationPause, "stop copying a bucket for now", `
Stop copying until objstore admin replication resume. Copies in progress may still arrive. Writes to the bucket go on,
and are copied later. Until then, lifecycle rules do not expire them.`),
		replicationChangeCommand(admin.ReplicationResume, "continue after a pause or a disaster recovery", `
Continue copying. After a disaster recovery, the destination may have versions that this cluster has lost: copy back
what you need first.`))
}

func newAdminNotification(e env) *cobra.Command {
	return newAccessParent(e, "notification", "watch the delivery of events to webhooks and NATS", `
Show how far the delivery of each bucket's events is behind. To start sending events, add a target with
objstore admin target add, and call PutBucketNotificationConfiguration with an S3 client.`,
		backlogStatusCommand(admin.BacklogNotification),
		accessCommand{use: "acknowledge BUCKET [TARGET]", short: "clear the warning about missed events", long: `
Reset the count of events that a full change log has dropped, for one target or for all of the bucket's targets.
Those events are never sent, so first let the receiver catch up from a listing of the bucket. Pending events stay.`,
			example: "notification acknowledge photos ingest", absent: "no such bucket, or it sends no events to that target",
			run: withBucket(runAcknowledge)})
}

// withBucket reads the first argument, if there is one, as a bucket's name.
func withBucket(run func(ctx context.Context, s *session, bucket string, rest []string) error) func(context.Context, *session, []string) error {
	return func(ctx context.Context, s *session, args []string) error {
		if len(args) == 0 {
			return run(ctx, s, "", nil)
		}
		bucket, err := parse.Bucket(args[0])
		if err != nil {
			return usage(err)
		}
		return run(ctx, s, bucket, args[1:])
	}
}

func backlogStatusCommand(kind admin.BacklogKind) accessCommand {
	return accessCommand{use: "status [BUCKET]", short: "show each backlog's size, age and last error", long: `
Show what each bucket has yet to deliver, and what to do if that is stuck. PENDING counts the logged changes that wait,
before any filter, and OLDEST is the age of the first. LOG is the size of the bucket's change log, not of its objects.
UNDELIVERED counts what delivery has passed over. Progress is recorded about once a second.`,
		example: string(kind) + " status", absent: "no such bucket, or a metadata group did not answer",
		run: withBucket(func(ctx context.Context, s *session, bucket string, _ []string) error {
			return runBacklogStatus(ctx, s, admin.BacklogQuery{Kind: kind, Bucket: bucket})
		})}
}

func runBacklogStatus(ctx context.Context, s *session, q admin.BacklogQuery) error {
	var list admin.BacklogList
	for more := true; more; more = q.After != "" {
		page, err := s.Backlogs(ctx, q)
		if err != nil {
			return err
		}
		list.Add(page)
		q.After = page.Next
	}
	list.Sort()
	switch {
	case s.options.json || len(list.Backlogs)+len(list.Unanswered) > 0:
	case q.Bucket == "":
		return s.report("No bucket has a %s rule.", q.Kind)
	default:
		return s.report("Bucket %s has no %s rule.", q.Bucket, q.Kind)
	}
	if err := s.show(table.BacklogList, &list); err != nil || len(list.Unanswered) == 0 {
		return err
	}
	return &exitError{exitAbsent, errors.New("some backlogs are unknown; check objstore admin info")}
}

func replicationWaitCommand() accessCommand {
	var timeout time.Duration
	return accessCommand{use: "wait BUCKET", short: "wait until everything written so far has been copied", long: `
Wait until the destination has everything that the rule covers and that was written before this command began. That
includes the objects from before the rule, and keys that are being retried. Later writes do not delay the command.
It succeeds only after the destination has answered, so it waits for one that is down, and for up to 5 minutes for this
cluster. Progress goes to standard error. Interrupting the command does not stop replication.`,
		example: "replication wait photos --timeout 1h",
		absent:  "no such bucket, rule or target, or the rule was deleted or replaced meanwhile",
		statuses: []string{"4  the timeout has passed", "5  replication is paused, or every rule is disabled",
			"6  everything has arrived except for keys that cannot be copied; see objstore admin replication failed"},
		flags: func(c *cobra.Command) {
			parse.DurationVar(c.Flags(), &timeout, "timeout", 0, "give up after this `duration` (default: never)")
		},
		run: withBucket(func(ctx context.Context, s *session, bucket string, _ []string) error {
			return runReplicationWait(ctx, s, bucket, timeout)
		})}
}

func runReplicationWait(ctx context.Context, s *session, bucket string, timeout time.Duration) error {
	if timeout < 0 {
		return usage(fmt.Errorf("--timeout: invalid value %s; use a duration such as 10m, or 0 for none", timeout))
	}
	last, err := watch.Replication{Timeout: timeout, Display: watch.NewDisplay(s.err, s.get("TERM"), s.options.json),
		Progress: func(ctx context.Context, mark string) (admin.ReplicationProgress, error) {
			return s.ReplicationProgress(ctx, bucket, mark)
		}}.Run(ctx)
	if last != nil && s.options.json {
		if err := writeJSON(s.out, last); err != nil {
			return err
		}
	}
	switch {
	case errors.Is(err, watch.ErrTimeout):
		return &exitError{exitWaitTimeout, err}
	case errors.Is(err, watch.ErrPaused):
		return &exitError{exitWaitPaused, err}
	case errors.Is(err, watch.ErrBlocked):
		return &exitError{exitWaitBlocked, err}
	case oerr.Is(err, oerr.Conflict):
		return &exitError{exitAbsent, err}
	case err != nil || s.options.json:
		return err
	}
	return s.report("Everything that the rule of bucket %s covered when this command began has arrived at %s.", bucket, last.Backlog.To())
}

func replicationFailedCommand() accessCommand {
	var limit int
	var after string
	return accessCommand{use: "failed BUCKET", short: "list what was not copied, with causes and fixes", long: `
List the keys that replication has passed over. Keys with spaces or special characters are quoted and escaped.
A long list ends with the value to pass to --after. The exit status is 0 whether or not keys have failed.`,
		example: "replication failed photos", absent: helpNoRule,
		flags: func(c *cobra.Command) {
			parse.IntVar(c.Flags(), &limit, "limit", 10000, "stop after the page that brings the list to `N` entries")
			parse.Var(c.Flags(), &after, "after", "", parse.Verbatim, "continue a list from this `cursor`")
			parse.AllowEmpty(c.Flags(), "after") // the first page
		},
		run: withBucket(func(ctx context.Context, s *session, bucket string, _ []string) error {
			if limit < 1 {
				return usage(fmt.Errorf("--limit: invalid value %d; use 1 or more", limit))
			}
			list := admin.ReplicationFailures{Bucket: bucket, Failures: []admin.ReplicationFailure{}, Next: parse.Trim(after)}
			for more := true; more; more = list.Next != "" && len(list.Failures) < limit {
				page, err := s.ReplicationFailures(ctx, bucket, list.Next)
				if err != nil {
					return err
				}
				list.Failures, list.Next = append(list.Failures, page.Failures...), page.Next
			}
			return s.show(table.ReplicationFailures, &list)
		})}
}

func replicationResolveCommand() accessCommand {
	var senderWins bool
	c := replicationChangeCommand(admin.ReplicationSenderWins, "settle a bucket's conflicts", `
Make the destination serve what this site serves, for each key that objstore admin replication failed lists as a
conflict, and for those that the present backlog has yet to find. The destination keeps what it served as an old version.
Whatever is written there after this command is a new conflict. Run it at the site that the clients use: after a failover,
the old site's older data would replace theirs. The command needs an answer from the destination, and then returns;
objstore admin replication wait follows the copies.`)
	c.use, c.example = "resolve BUCKET", "replication resolve photos --sender-wins"
	c.flags = func(c *cobra.Command) {
		parse.BoolVar(c.Flags(), &senderWins, "sender-wins", false, "let this site win (required)")
	}
	resolve := c.run
	c.run = func(ctx context.Context, s *session, args []string) error {
		if !senderWins {
			return usage(errors.New("add --sender-wins to let this site win; to let the other site win, run the command there"))
		}
		return resolve(ctx, s, args)
	}
	return c
}

func replicationChangeCommand(op admin.ReplicationOp, short, long string) accessCommand {
	var statuses []string
	if op == admin.ReplicationResume {
		statuses = []string{"5  the pause has ended, but every rule is disabled"}
	}
	return accessCommand{use: string(op) + " BUCKET", short: short, long: long, example: "replication " + string(op) + " photos",
		absent: helpNoRule, statuses: statuses,
		run: withBucket(func(ctx context.Context, s *session, bucket string, _ []string) error {
			backlog, err := s.ChangeReplication(ctx, bucket, op)
			if err != nil {
				return err
			}
			if err := s.show(table.Backlog, &backlog); err != nil || op != admin.ReplicationResume || backlog.PausedBy == "" {
				return err
			}
			return &exitError{exitWaitPaused, errors.New("nothing is copied, because replication is still paused")}
		})}
}

func runAcknowledge(ctx context.Context, s *session, bucket string, target []string) error {
	done, err := s.AcknowledgeMissed(ctx, bucket, first(target...))
	switch {
	case err != nil:
		return err
	case s.options.json:
		return writeJSON(s.out, done)
	}
	return s.report("Acknowledged %s of bucket %s.", plural.Count(int(done.Missed), "missed event"), bucket)
}
