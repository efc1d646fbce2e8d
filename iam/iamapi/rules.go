package iamapi

import "fmt"

// Rules are the replication and notification rules of one author. The zero value means unknown.
type Rules struct {
	List  []Rule `json:"list,omitempty"` // the first 100, by bucket and target
	Total int    `json:"total"`
	// Complete is false if a metadata group did not answer. There may then be more.
	Complete bool `json:"complete"`
	// TakeOver and Commands say how another user becomes their author. BUCKET is to be filled in.
	TakeOver string   `json:"take_over,omitempty"`
	Commands []string `json:"commands,omitempty"`
}

// Rule is what one bucket sends to one target.
type Rule struct {
	Kind          string `json:"kind"` // replication or notification
	Bucket        string `json:"bucket"`
	BucketDeleted bool   `json:"bucket_deleted,omitempty"` // its last events wait; nobody can take them over
	Target        string `json:"target"`
}

// String describes the rule for people.
func (r Rule) String() string {
	if r.BucketDeleted {
		return fmt.Sprintf("the last events of the deleted bucket %s to %s, which cannot be taken over", r.Bucket, r.Target)
	}
	return fmt.Sprintf("%s from bucket %s to %s", r.Kind, r.Bucket, r.Target)
}

// Heading introduces the list. stopped says that the author is disabled or removed.
func (r *Rules) Heading(stopped bool) string {
	if stopped {
		return "These rules have stopped, because they act with this user's rights:"
	}
	return "These rules act with this user's rights, and stop if it is disabled or removed:"
}

// Caveat says what the list lacks, or is "".
func (r *Rules) Caveat() string {
	const where = "objstore admin replication status and objstore admin notification status"
	switch {
	case !r.Complete:
		return "Some buckets could not be checked for rules that stop without this user. See " + where + " later."
	case r.Total > len(r.List):
		return fmt.Sprintf("These are the first %d of %d rules. With --json, %s name the author of each.", len(r.List), r.Total, where)
	}
	return ""
}
