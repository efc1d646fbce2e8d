package admin

import (
	"fmt"

	"objstore/iam/iamapi"
)

type (
	// Ownership is what the buckets that a user has created take, and its limits.
	Ownership = iamapi.Ownership
	// LimitsChange sets the limits of an Ownership.
	LimitsChange = iamapi.LimitsChange
)

// ownershipRows returns rows for writeColumns. A cluster without limits gets none.
func ownershipRows(o Ownership) string {
	if o.MaxBuckets == 0 {
		return ""
	}
	s := BucketStatus{Usage: UsageExact, QuotaBytes: o.BucketQuota}
	return fmt.Sprintf("own buckets\t%d of %d\npolicy bytes\t%s of %s\nbucket quota\t%s\n",
		o.Buckets, o.MaxBuckets, s.size(o.PolicyBytes), s.size(o.MaxPolicyBytes), s.quotaText())
}
