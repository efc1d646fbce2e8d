package cluster

import "testing"

// Apply enforces these limits, and the frozen logs do not reach them. Replicas with different
// values would diverge.
func TestTheLimitsOfUsersAndKeysAreThoseOfTheReleases(t *testing.T) {
	if MaxUsers != 10_000 || MaxKeys != 20_000 {
		t.Errorf("MaxUsers is %d and MaxKeys is %d; changing either needs a new format level", MaxUsers, MaxKeys)
	}
}
