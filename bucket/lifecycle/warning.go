package lifecycle

import (
	"fmt"
	"strings"
	"unicode"
)

// PrefixWarning returns why the rule's prefix probably matches no key, or "". S3 allows any prefix.
func (r *Rule) PrefixWarning() string {
	prefix := orZero(r.Prefix)
	trimmed := strings.TrimFunc(prefix, func(c rune) bool { return unicode.IsSpace(c) || unicode.Is(unicode.Cf, c) })
	var problem string
	switch {
	case strings.Contains(prefix, "*"):
		problem = "has a *, which is not a wildcard here"
	case trimmed != prefix:
		problem = "starts or ends with white space"
	case strings.HasPrefix(prefix, "/"):
		problem = "starts with /, which most keys do not"
	default:
		return ""
	}
	warning := fmt.Sprintf("the prefix %.80q %s", prefix, problem)
	// A suggestion must not expire more than the author meant.
	if meant := strings.TrimLeft(strings.TrimRight(trimmed, "*"), "/"); meant != "" && !strings.Contains(meant, "*") && len(meant) <= 80 {
		warning += fmt.Sprintf("; did you mean %q?", meant)
	}
	return warning
}

// Warnings returns the PrefixWarning of each enabled rule that has one, with the rule's ID.
func (c *Config) Warnings() (warnings []string) {
	for i := range c.Rules {
		if r := &c.Rules[i]; r.Enabled && r.PrefixWarning() != "" {
			warnings = append(warnings, fmt.Sprintf("lifecycle rule %.80q: %s", r.ID, r.PrefixWarning()))
		}
	}
	return warnings
}
