package lifecycle

import (
	"strings"
	"testing"
)

func TestPrefixesThatProbablyMatchNothingGetAWarning(t *testing.T) {
	for prefix, end := range map[string]string{
		"": "", "logs/": "", "my logs/a": "",
		"logs/*":      `did you mean "logs/"?`,
		"\n  logs/\n": `did you mean "logs/"?`,
		"logs/\u200b": `did you mean "logs/"?`,
		"/logs/":      `did you mean "logs/"?`,
		"logs/*.tmp":  "not a wildcard here",
		"*":           "not a wildcard here",
	} {
		config := Config{Rules: []Rule{{ID: "r", Enabled: true, Filter: Filter{Prefix: &prefix}}}}
		got := strings.Join(config.Warnings(), "")
		if !strings.HasSuffix(got, end) || (got == "") != (end == "") || strings.ContainsAny(got, "\n\u200b") {
			t.Errorf("prefix %q: got %q, want the ending %q", prefix, got, end)
		}
	}
}
