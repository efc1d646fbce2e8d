// Package replication sends a bucket's changes out of the cluster: as copies to another S3 store,
// and as event notifications to webhooks and NATS. No write waits for it.
//
// One PUT to a replicated bucket takes this path:
//
//  1. metadata/changelog.go appends a row to the bucket's change log, in the batch that applies the
//     write. The node then calls Service.LogChanged (service.go).
//  2. On the group's leader, internal/delivery/run.go reads the row, and internal/delivery/queue.go
//     schedules its key. A key has one attempt in flight. Nothing starts unless the rule's author
//     still has the rights that it needs (author.go).
//  3. internal/replicator/attempt.go has package copier add what the destination lacks. The address
//     and the secret come from internal/target/registry.go. For a notification, internal/notify
//     sends an event instead.
//  4. internal/replicator/progress.go collects the result, and internal/delivery/run.go commits it
//     with the cursor. The next leader repeats whatever follows that cursor.
//
// The package imports neither the node nor the console. Operators see and pause its work through
// node/internal/health/backlog.
package replication
