package repair

import (
	"testing"
	"time"

	"objstore/metadata"
)

// A rule keeps a version for at least a day. A cluster of 5 PB can therefore turn over at most
// 11,000 objects of 5 MiB a second.
func TestExpiryKeepsUpWithADailyTurnoverOfTheWholeCluster(t *testing.T) {
	withLifecycleRig(t, func(t *testing.T, r *lifecycleRig) {
		const versions = 2 * metadata.MaxListKeys
		r.pages.useFull()
		r.fill(testBucket, "a/", versions)
		r.scanner(metadata.MaxListKeys).round(t.Context()) // counts the usage
		r.setRules(testBucket, "<Prefix>a/</Prefix>"+expireAtOnce)
		r.router.QueryDelay.Store(int64(3 * time.Millisecond))
		r.router.CommandDelay.Store(int64(10 * time.Millisecond))
		began := time.Now()
		r.scanner(metadata.MaxListKeys).round(t.Context())
		rate := versions / time.Since(began).Seconds()
		r.expectVersions(testBucket, 0)
		t.Logf("%.0f versions a second", rate)
		if rate < 11_000 {
			t.Error("expiry falls behind")
		}
	})
}

func TestAPassThatExpiresNothingKeepsToItsShareOfTheTime(t *testing.T) {
	withLifecycleRig(t, func(t *testing.T, r *lifecycleRig) {
		const pages, delay = 10, 10 * time.Millisecond
		r.fill(testBucket, "a/", pages)
		r.scanner(1).round(t.Context()) // counts the usage
		r.setRules(testBucket, "<Prefix>a/</Prefix><Expiration><Days>1</Days></Expiration>")
		pass(72 * time.Hour)
		r.router.Ahead.Store(int64(-72 * time.Hour)) // so apply skips every expiration
		r.router.CommandDelay.Store(int64(delay))
		began := time.Now()
		r.scanner(1).round(t.Context())
		r.expectVersions(testBucket, pages)
		if took := time.Since(began); took < pages*scanShare*delay {
			t.Errorf("%d pages of %s took only %s", pages, delay, took)
		}
	})
}
