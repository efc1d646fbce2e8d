package s3

import (
	"testing"

	"objstore/metadata"
)

// No background worker runs here, so the creation itself must start the count.
func TestUsageIsExactFromABucketsFirstWrite(t *testing.T) {
	s := startTeam(t)
	for bucket, headers := range map[string][]string{"plain": nil, "locked": {"X-Amz-Bucket-Object-Lock-Enabled", "true"}} {
		s.expect(s.root, "(200)", "PUT /"+bucket, "", headers...)
		s.expect(s.root, "(200)", "PUT /"+bucket+"/key", "1234")
		status, err := s.store.BucketStatus(t.Context(), bucket)
		if want := (metadata.Usage{Objects: 1, Versions: 1, Bytes: 4, Complete: true}); err != nil || status.Usage != want {
			t.Errorf("bucket %s has usage %+v (%v), expected %+v", bucket, status.Usage, err, want)
		}
	}
}
