package condition

import (
	"fmt"

	"objstore/admin"
	"objstore/internal/base/cli/shellword"
)

// TakeOverCommand returns the shell command that sets a bucket's rules again, unchanged. Whoever runs
// it becomes their author.
func TakeOverCommand(kind admin.BacklogKind, bucket string) string {
	call, query := "notification-configuration", ""
	if kind == admin.BacklogReplication {
		call, query = "replication", " --query ReplicationConfiguration"
	}
	return fmt.Sprintf(`aws s3api put-bucket-%[1]s --bucket %[2]s --%[3]s-configuration "$(aws s3api get-bucket-%[1]s --bucket %[2]s%[4]s --output json)"`,
		call, shellword.Quote(bucket), kind, query)
}

// deniedSteps is the advice for a backlog whose author lacks a right.
func deniedSteps(b *admin.Backlog) []step {
	if b.BucketDeleted {
		return []step{say("Nobody can take over the rules of a deleted bucket. Its events are dropped within a day.")}
	}
	return offer("Delivery continues by itself when the rule's author has the right again. "+
		"To take the rule over with its backlog, run this with the new author's key", TakeOverCommand(b.Kind, b.Bucket))
}
