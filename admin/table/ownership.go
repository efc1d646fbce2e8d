package table

import (
	"fmt"

	"objstore/admin"
)

// ownershipRows returns rows for writeColumns. A cluster without limits gets none.
func ownershipRows(o admin.Ownership) string {
	if o.MaxBuckets == 0 {
		return ""
	}
	s := admin.BucketStatus{Usage: admin.UsageExact, QuotaBytes: o.BucketQuota}
	return fmt.Sprintf("own buckets\t%d of %d\npolicy bytes\t%s of %s\nbucket quota\t%s\n",
		o.Buckets, o.MaxBuckets, bucketSize(&s, o.PolicyBytes), bucketSize(&s, o.MaxPolicyBytes), quotaText(&s))
}
