// Package httpdate parses the dates that S3 clients put in headers and query parameters.
package httpdate

import (
	"strings"
	"time"
)

// maxLength exceeds the length of every valid date.
const maxLength = 64

// layouts omit the time zone. time.Parse accepts fractional seconds after each of them.
var layouts = [...]string{
	"20060102T150405",           // ISO 8601 basic, as in Signature V4
	"Mon, 2 Jan 2006 15:04:05",  // RFC 1123, with one or two digits for the day
	"2006-01-02T15:04:05",       // RFC 3339
	"2006-01-02 15:04:05",       // Python's str(datetime)
	"2 Jan 2006 15:04:05",       // RFC 5322 without the weekday
	"Mon, 2 Jan 06 15:04:05",    // RFC 822
	"Monday, 2-Jan-06 15:04:05", // RFC 850
	"Mon, 2-Jan-2006 15:04:05",  // cookies
	time.ANSIC,
}

// zones lists UTC's names and numeric offsets. Other names are left out: CST, for example, has several meanings.
var zones = [...]string{"Z07:00", " GMT", " Z0700", " UTC", "", "Z0700", " Z07:00", " UT", " GMT-07:00", " GMT-0700"}

// Parse reads an HTTP date (RFC 9110 §5.6.7), an RFC 5322 date or an ISO 8601 timestamp, in any letter case, and returns
// it in UTC. A date without a time zone is in UTC. The result is false for anything else.
func Parse(text string) (time.Time, bool) {
	text = strings.TrimSpace(text)
	if text == "" || len(text) > maxLength {
		return time.Time{}, false
	}
	text = strings.ToUpper(text) // time.Parse ignores case only in the names of days and months
	for _, zone := range zones {
		for _, layout := range layouts {
			if t, err := time.Parse(layout+zone, text); err == nil {
				return t.UTC(), true
			}
		}
	}
	return time.Time{}, false
}
