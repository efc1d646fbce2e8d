package buckets

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"objstore/admin"
	"objstore/console/internal/ui"
)

func TestUsageThatIsNotKnownIsNotShownAsZero(t *testing.T) {
	for name, test := range map[string]struct {
		status               *admin.BucketStatus
		size, objects, quota string
		meter                meter
		note                 string
	}{
		"no answer":    {nil, unknown, unknown, unknown, meter{}, "did not answer"},
		"no counts":    {&admin.BucketStatus{Usage: admin.UsageUnavailable}, unknown, unknown, "None", meter{}, "no usage"},
		"counting":     {&admin.BucketStatus{Usage: admin.UsageCounting, Bytes: 5, Objects: 1200, QuotaBytes: 10}, "≥ 5 B", "≥ 1,200", "10 B", meter{}, "lower bound"},
		"empty":        {&admin.BucketStatus{Usage: admin.UsageExact}, "0 B", "0", "None", meter{}, ""},
		"half full":    {&admin.BucketStatus{Usage: admin.UsageExact, Bytes: 5, QuotaBytes: 10}, "5 B", "0", "10 B", meter{50, "info"}, ""},
		"with uploads": {&admin.BucketStatus{Usage: admin.UsageExact, Bytes: 5, UploadBytes: 4, QuotaBytes: 10}, "9 B", "0", "10 B", meter{90, "warning"}, ""},
		"over quota":   {&admin.BucketStatus{Usage: admin.UsageExact, Bytes: 25, QuotaBytes: 10}, "25 B", "0", "10 B", meter{250, "bad"}, ""},
	} {
		u, got := newUsage(test.status), meter{}
		if u.Meter != nil {
			got = *u.Meter
		}
		if u.Size != test.size || u.Objects != test.objects || u.Quota != test.quota || got != test.meter ||
			!strings.Contains(u.Note, test.note) || (u.Note == "") != (test.note == "") {
			t.Errorf("%s: %+v with %+v", name, u, got)
		}
	}
}

func TestASettingIsAbsentOnlyIfS3SaysSo(t *testing.T) {
	for err, want := range map[error]string{
		nil: "Set",
		&ui.Error{Status: http.StatusNotFound, Code: "NoSuchBucketPolicy"}: "None",
		&ui.Error{Status: http.StatusNotFound, Code: "NoSuchBucket"}:       unknown,
		&ui.Error{Status: http.StatusForbidden}:                            notPermitted,
		&ui.Error{Status: http.StatusServiceUnavailable}:                   unknown,
		errors.New("broken"): unknown,
	} {
		if got := describe(err, "Set"); got != want {
			t.Errorf("%v: got %q, want %q", err, got, want)
		}
	}
}

func TestLockFacts(t *testing.T) {
	retention := func(until string) http.Header {
		return http.Header{"X-Amz-Object-Lock-Mode": {"COMPLIANCE"}, "X-Amz-Object-Lock-Retain-Until-Date": {until}}
	}
	for _, test := range []struct {
		header          http.Header
		mayRead         bool
		retention, hold string
	}{
		{nil, true, "None", "Off"},
		{nil, false, notPermitted, notPermitted},
		{retention("2031-01-01T00:00:00.000Z"), true, "Locked in compliance mode until 2031-01-01 00:00:00 UTC", "Off"},
		{retention("2029-01-01T00:00:00.000Z"), true, "Ended 2029-01-01 00:00:00 UTC", "Off"},
		{retention(""), true, "Locked in compliance mode", "Off"},
		{http.Header{"X-Amz-Object-Lock-Legal-Hold": {"OFF"}}, false, notPermitted, "Off"},
	} {
		got := lockFacts(test.header, func(string) bool { return test.mayRead }, time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC))
		if got[0].Value != test.retention || got[1].Value != test.hold {
			t.Errorf("%v: %q", test.header, got)
		}
	}
}

func TestQuotaText(t *testing.T) {
	for typed, want := range map[string]string{"500 gib": "500 GiB", "2T": "2.0 TB", "1500MB": "1.5 GB", "1234 MiB": "1234MiB", "1001": "1001 B"} {
		if bytes, err := parseQuota(typed); err != nil || quotaText(bytes) != want {
			t.Errorf("%q is shown as %q (%v), want %q", typed, quotaText(bytes), err, want)
		}
	}
	for _, typed := range []string{"", "0", "0 GiB", "-1", "1,5GB", "lots"} {
		if _, err := parseQuota(typed); err == nil {
			t.Errorf("%q was accepted", typed)
		}
	}
}

func FuzzQuota(f *testing.F) {
	for _, text := range []string{"None", "1", "1000", "1024000", "7.9 EiB"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if bytes, err := parseQuota(text); err == nil && bytes != 0 {
			if again, err := parseQuota(quotaText(bytes)); err != nil || again != bytes {
				t.Fatalf("saving the form unchanged turns %d into %d (%v)", bytes, again, err)
			}
		}
	})
}

func TestBreadcrumbs(t *testing.T) {
	for prefix, want := range map[string]string{
		"":                   "bucket=",
		"a/b/":               "bucket= a=a/ b=a/b/",
		" a b  / /":          "bucket= ␣a b␣␣= a b  / ␣= a b  / /",
		"/a//":               "bucket= =/ a=/a/ =/a//",
		"1/2/3/4/5/6/7/8/9/": "bucket= …=1/2/ 3=1/2/3/",
	} {
		var got []string
		for _, crumb := range breadcrumbs("bucket", prefix, false) {
			got = append(got, crumb.Name+"="+queryOf(t, crumb.URL).Get("prefix"))
		}
		if !strings.HasPrefix(strings.Join(got, " "), want) || len(got) != 1+min(strings.Count(prefix, "/"), maxCrumbs) {
			t.Errorf("%q: got %q, want %q", prefix, got, want)
		}
	}
}
