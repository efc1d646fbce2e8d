package lifecycle

import (
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/metadata"
)

func TestWhenThingsExpire(t *testing.T) {
	created := time.Date(2030, 1, 15, 10, 30, 0, 0, time.UTC).UnixMilli()
	object := Version{Key: "logs/a", Size: 10, Tags: []metadata.Pair{{Name: "x", Value: "y"}, {Name: "a", Value: "b"}}}
	marker := Version{Key: "logs/a", DeleteMarker: true}
	current := func(v Version) func(*Schedule) Expiry {
		return func(s *Schedule) Expiry { return s.Current(v, created) }
	}
	older := func(v Version, newer int) func(*Schedule) Expiry {
		return func(s *Schedule) Expiry { return s.Noncurrent(v, created, newer) }
	}
	upload := func(s *Schedule) Expiry { return s.Upload("logs/a", created) }
	filter := func(content string) string { return "<Filter><And>" + content + "</And></Filter>" + enabled }
	const threeDays, date = "<Expiration><Days>3</Days></Expiration>", "<Expiration><Date>2020-01-01</Date></Expiration>"
	keepTwo := noncurrent("<NoncurrentDays>3</NoncurrentDays><NewerNoncurrentVersions>2</NewerNoncurrentVersions>")
	for _, tc := range []struct {
		name  string
		rules string // separated by |
		ask   func(*Schedule) Expiry
		want  string // a day or time; empty is never
	}{
		{"days round up to midnight", enabled + threeDays, current(object), "2030-01-19"},
		{"midnight rounds to the next", enabled + oneDay, func(s *Schedule) Expiry { return s.Current(object, created-630*60_000) }, "2030-01-17"},
		{"a past date", enabled + date, current(object), "2020-01-01"},
		{"the earliest rule wins", enabled + threeDays + "|" + enabled + oneDay + "|" + enabled + threeDays, current(object), "2030-01-17"},
		{"disabled", "<Status>Disabled</Status>" + oneDay, current(object), ""},
		{"old prefix", "<Prefix>logs/</Prefix>" + enabled + oneDay, current(object), "2030-01-17"},
		{"other old prefix", "<Prefix>Logs/</Prefix>" + enabled + oneDay, current(object), ""},
		{"other prefix", filter("<Prefix>logs/ab</Prefix>") + oneDay, current(object), ""},
		{"tag", filter(tagAB) + oneDay, current(object), "2030-01-17"},
		{"one tag of two", filter(tagAB+"<Tag><Key>c</Key><Value/></Tag>") + oneDay, current(object), ""},
		{"other tag value", filter("<Tag><Key>a</Key><Value/></Tag>") + oneDay, current(object), ""},
		{"size within", filter("<ObjectSizeGreaterThan>9</ObjectSizeGreaterThan><ObjectSizeLessThan>11</ObjectSizeLessThan>") + oneDay, current(object), "2030-01-17"},
		{"size at the lower bound", filter("<ObjectSizeGreaterThan>10</ObjectSizeGreaterThan>") + oneDay, current(object), ""},
		{"size at the upper bound", filter("<ObjectSizeLessThan>10</ObjectSizeLessThan>") + oneDay, current(object), ""},
		{"other actions spare a current version", enabled + markers + keepTwo + abort, current(object), ""},
		{"a marker goes at once", enabled + markers, current(marker), "2030-01-15 10:30:00"},
		{"false keeps a marker", enabled + strings.Replace(markers, "true", "false", 1), current(marker), ""},
		{"days remove a marker", enabled + threeDays, current(marker), "2030-01-19"},
		{"a marker has no size", filter("<ObjectSizeLessThan>10</ObjectSizeLessThan>") + oneDay, current(marker), ""},
		{"noncurrent", enabled + noncurrent("<NoncurrentDays>3</NoncurrentDays>"), older(object, 0), "2030-01-19"},
		{"kept as a newer version", enabled + keepTwo, older(object, 1), ""},
		{"beyond the newer versions", enabled + keepTwo, older(object, 2), "2030-01-19"},
		{"a noncurrent marker", enabled + keepTwo, older(marker, 2), "2030-01-19"},
		{"a count without days", enabled + noncurrent("<NewerNoncurrentVersions>1</NewerNoncurrentVersions>"), older(object, 1), "2030-01-16"},
		{"other actions spare a noncurrent version", enabled + date + abort, older(object, 5), ""},
		{"upload", enabled + abort, upload, "2030-01-23"},
		{"upload under another prefix", filter("<Prefix>x</Prefix>") + abort, upload, ""},
		{"other actions spare an upload", enabled + oneDay + keepTwo, upload, ""},
		{"too far for a date", enabled + "<Expiration><Days>2147483647</Days></Expiration>", current(object), ""},
	} {
		e, got := tc.ask(load(t, document(strings.Split(tc.rules, "|")...)).Schedule(Day)), ""
		if due, ok := e.Time(); ok {
			got = strings.TrimSuffix(due.Format(time.DateTime), " 00:00:00")
		}
		if got != tc.want || e.Reached(e.Due-1) || e.Reached(created+1000*Day.Milliseconds()) != (tc.want != "") {
			t.Errorf("%s: due %q (%d), expected %q", tc.name, got, e.Due, tc.want)
		}
	}
}

func TestAShortDayScalesTheRounding(t *testing.T) {
	if e := load(t, document(enabled+oneDay)).Schedule(10*time.Second).Current(Version{Key: "a"}, 103_000); e.Due != 120_000 {
		t.Errorf("due at %d", e.Due)
	}
}

func TestPrefixesCoverEachKeyOnce(t *testing.T) {
	rule := func(prefix, rest string) string { return "<Prefix>" + prefix + "</Prefix>" + rest }
	s := load(t, document(rule("b/x", enabled+oneDay+abort), rule("b", enabled+markers), rule("b", enabled+oneDay), rule("a/", enabled+noncurrent("<NoncurrentDays>1</NoncurrentDays>")),
		rule("", "<Status>Disabled</Status>"+oneDay), rule("u", enabled+abort))).Schedule(Day)
	if !slices.Equal(s.VersionPrefixes, []string{"a/", "b"}) || !slices.Equal(s.UploadPrefixes, []string{"b/x", "u"}) {
		t.Errorf("versions %q, uploads %q", s.VersionPrefixes, s.UploadPrefixes)
	}
}
