package apierr

import (
	"net/http"
	"strconv"
	"testing"
)

func TestRetriesAreSpreadOverTheSecondAfterRetryAfter(t *testing.T) {
	for attempt, seconds := range map[string]int{"": 1, "attempt=1; max=3": 1, "attempt=20; max=30": 1,
		"attempt=2": 4, "attempt=2; max=3": 4, "ttl=20300101T000000Z; attempt=2; max=3": 4} {
		seen := map[int]bool{}
		for range 100 {
			h := http.Header{}
			SetRetryAfter(h, http.Header{"Amz-Sdk-Request": {attempt}})
			ms, err := strconv.Atoi(h.Get("X-Amz-Retry-After"))
			if err != nil || ms/1000 != seconds || h.Get("Retry-After") != strconv.Itoa(seconds) {
				t.Fatalf("after %q: %v, want %d s", attempt, h, seconds)
			}
			seen[ms] = true
		}
		if len(seen) < 10 {
			t.Errorf("100 clients come back at only these times: %v", seen)
		}
	}
}
