package parse

import (
	"fmt"
	"math"
	"regexp"
	"strings"
	"time"
)

var durationTerm = regexp.MustCompile(`^([0-9]+\.?[0-9]*|\.[0-9]+)[\s\pZ]*(\pL*)[\s\pZ]*`)

// Duration reads what time.ParseDuration does, and also days of 24 hours, weeks, spaces, upper case and units written
// as words: 7d, 1h 30m, 10 min. Only 0 needs no unit.
func Duration(text string) (time.Duration, error) {
	invalid := func(why string) (time.Duration, error) { return 0, fmt.Errorf("invalid duration %q: %s", text, why) }
	rest := Trim(text)
	if d, err := time.ParseDuration(rest); err == nil {
		return d, nil
	}
	if strings.Contains(rest, ",") {
		return invalid("a comma is ambiguous; use a decimal point and no thousands separator, such as 1.5h or 1500ms")
	}
	var total time.Duration
	for {
		term := durationTerm.FindStringSubmatch(rest)
		if term == nil {
			return invalid("use a positive number and a unit, such as 30s, 1h30m or 7d")
		}
		number, word := term[1], term[2]
		unit, factor := durationUnit(strings.ToLower(word))
		switch {
		case word == "":
			return invalid(fmt.Sprintf("%[1]s has no unit; add one, such as %[1]ss or %[1]sm", number))
		case word == "M":
			return invalid("M could mean minutes or months; use m for minutes or d for days")
		case factor == 0:
			return invalid(fmt.Sprintf("unknown unit %q; use ms, s, m, h, d or w", word))
		}
		d, err := time.ParseDuration(number + unit)
		if err != nil || d > (math.MaxInt64-total)/time.Duration(factor) {
			return 0, fmt.Errorf("%q is out of range: use less than 292 years", text)
		}
		total += d * time.Duration(factor)
		if rest = rest[len(term[0]):]; rest == "" {
			return total, nil
		}
	}
}

// durationUnit translates a word into a multiple of a unit of time.ParseDuration. The factor is 0 for an unknown word.
func durationUnit(word string) (unit string, factor int64) {
	switch word {
	case "ns", "us", "µs", "μs", "ms", "s", "m", "h":
		return word, 1
	case "msec", "millisecond", "milliseconds":
		return "ms", 1
	case "sec", "secs", "second", "seconds":
		return "s", 1
	case "min", "mins", "minute", "minutes":
		return "m", 1
	case "hr", "hrs", "hour", "hours":
		return "h", 1
	case "d", "day", "days":
		return "h", 24
	case "w", "week", "weeks":
		return "h", 7 * 24
	}
	return "", 0
}

// DurationIn reads a duration from lo to hi, inclusive.
func DurationIn(lo, hi time.Duration) Func[time.Duration] {
	return inRange(Duration, FormatDuration, lo, hi)
}

// FormatDuration writes d exactly, in Go's syntax without trailing zero units: 24h, not 24h0m0s.
func FormatDuration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}
