package buckets

import (
	"encoding/xml"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"time"

	"objstore/bucket/lifecycle"
)

func TestEditingARuleKeepsWhatWasNotEdited(t *testing.T) {
	for _, stored := range []lifecycle.Rule{
		{ID: " a\nb ", Filter: lifecycle.Filter{Prefix: new("a\r\n ")}, Days: new(int64(3)), ExpiredMarker: new(false)},
		{ID: "empty", Filter: lifecycle.Filter{Form: lifecycle.InFilter, Prefix: new("")}, AbortDays: new(int64(1))},
		{ID: "all", Date: new(time.Date(2040, 1, 2, 0, 0, 0, 0, time.UTC)), NoncurrentDays: new(int64(2)), KeepNewer: new(int64(0)),
			Filter: lifecycle.Filter{Form: lifecycle.InAnd, Tags: []lifecycle.Tag{{Key: "k\t"}, {Key: "a=b", Value: " "}},
				LargerThan: new(int64(0)), SmallerThan: new(int64(1234567))}},
	} {
		form, want := ruleFields(&stored), stored
		form.Set("enabled", "on")
		want.Enabled = true
		if got, err := editRule(stored, form); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("enabling %+v gave %+v: %v", stored, got, err)
		}
	}
}

func TestARuleSaysWhatItDeletes(t *testing.T) {
	for fields, want := range map[string]string{
		"days=30+Days":                    "The whole bucket: Permanently deletes objects 30 days after they were written.",
		"days=1d&prefix=+":                "starts with “␣”",
		"date=2001-2-3":                   "now, however new they are",
		"keep=2&tag-key-4=k&larger=1+MiB": "“k” = “” and larger than 1.0 MiB (1,048,576 bytes): Permanently deletes old versions, except the newest 2",
		"days=3+months":                   "whole number of days",
		"days=1.5":                        "whole number of days",
		"date=01/02/2030":                 "year, month and day",
		"days=1&prefix=%01":               "invisible character",
		"days=1&larger=big":               "Larger than: ",
	} {
		form, _ := url.ParseQuery("rule=r&enabled=on&" + fields)
		var got string
		if rule, err := editRule(newRule(), form); err != nil {
			got = err.Error()
		} else if text := describeRule(&rule, versioningOff); text.Deletes {
			got = text.Scope + ": " + strings.Join(text.Effects, " ")
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", fields, got, want)
		}
	}
}

func TestARefusedRuleIsExplainedInTheFormsWords(t *testing.T) {
	for fields, want := range map[string]string{
		"days=1&markers=on":         `only one of "Delete objects after"`,
		"days=1&date=2030-1-1":      `"Or from this date on"`,
		"markers=on&larger=1":       `"Remove delete markers" cannot be limited`,
		"abort-days=1&tag-key-0=k":  `"Abort unfinished uploads after" cannot be limited`,
		"keep=0":                    `"Old versions to keep" must be`,
		"days=1&larger=2&smaller=1": `"Smaller than" must be positive, and greater than "Larger than"`,

		"days=1&tag-key-0=k&tag-key-1=k":          "only once",
		"days=1&rule=" + strings.Repeat("n", 256): "name must be at most 255",
	} {
		form, _ := url.ParseQuery(fields + "&rule=r")
		rule, err := editRule(newRule(), form)
		if err != nil {
			t.Fatal(err)
		}
		_, err = (&lifecycle.Config{Rules: []lifecycle.Rule{rule}}).Encode()
		if err == nil || !strings.Contains(formWords.Replace(err.Error()), want) {
			t.Errorf("%s: the refusal %v does not become %q", fields, err, want)
		}
	}
}

func FuzzTheServerReadsTheRuleThatWasReviewed(f *testing.F) {
	f.Add("rule=r&enabled=on&prefix=%3Ca%3E+&days=7d&tag-key-2=k&smaller=1MB")
	f.Add("rule=r&date=2030-1-1&old-days=1&keep=3&abort-days=2")
	f.Fuzz(func(t *testing.T, fields string) {
		form, _ := url.ParseQuery(fields)
		rule, err := editRule(newRule(), form)
		config := &lifecycle.Config{Rules: []lifecycle.Rule{rule}}
		if _, invalid := config.Encode(); err != nil || invalid != nil {
			return
		}
		var root lifecycle.Element
		if err := xml.Unmarshal(config.XML(), &root); err != nil {
			t.Fatal(err)
		}
		if read, err := lifecycle.FromXML(&root); err != nil || !reflect.DeepEqual(read, config) {
			t.Errorf("%+v is read as %+v: %v", config, read, err)
		}
	})
}
