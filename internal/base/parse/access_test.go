package parse_test

import (
	"testing"
	"time"

	"objstore/internal/base/parse"
)

func TestExpiryInMonthsYearsAndPrintedTimes(t *testing.T) {
	now := time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"6 Months": "2030-07-01T12:00:00Z", "1y": "2031-01-01T12:00:00Z", "in 2 days": "2030-01-03T12:00:00Z", "6m": "2030-01-01T12:06:00Z",
		"2031-02-03 04:05:06 UTC": "2031-02-03T04:05:06Z", "2031-02-03 04:05 utc": "2031-02-03T04:05:00Z",
		"2031-02-03 04:05": "", "0 years": "", "-1y": "", "1.5 years": "", "year": "", "99999999999999999999y": "", "": "",
	} {
		got, err := parse.Expiry(text, now)
		if (err != nil) != (want == "") || (err == nil && got.Format(time.RFC3339) != want) {
			t.Errorf("%q: got %s, %v; want %q", text, got, err, want)
		}
	}
}
