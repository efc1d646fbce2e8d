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
	return fmt.Sprintf("own buckets\t%d of %d\npolicy bytes\t%s of %s\nbucket quota\t%s\n",
		o.Buckets, o.MaxBuckets, measured(o.PolicyBytes), measured(o.MaxPolicyBytes), quotaText(o.BucketQuota))
}
