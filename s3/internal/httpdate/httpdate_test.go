package httpdate

import (
	"net/http"
	"testing"
	"time"
)

var spellings = []string{
	"Sun, 06 Nov 1994 08:49:37 GMT", "Sun, 6 Nov 1994 08:49:37 GMT", "Sun,  6 Nov 1994 08:49:37 GMT", " sun, 06 nov 1994 08:49:37 gmt ",
	"Sun, 06 Nov 1994 08:49:37 UTC", "Sun, 06 Nov 1994 08:49:37 UT", "Sun, 06 Nov 1994 08:49:37 Z", "Sun, 06 Nov 1994 08:49:37.000 GMT",
	"Sun, 06 Nov 1994 08:49:37 +0000", "Sun, 06 Nov 1994 08:49:37 -0000", "Sun, 06 Nov 1994 00:49:37 -0800",
	"Sun, 06 Nov 1994 08:49:37 +00:00", "Sun, 06 Nov 1994 09:49:37 GMT+01:00", "Sun, 06 Nov 1994 09:49:37 GMT+0100",
	"6 Nov 1994 08:49:37 GMT", "Sun, 06 Nov 94 08:49:37 GMT", "Sunday, 06-Nov-94 08:49:37 GMT", "Sun, 06-Nov-1994 08:49:37 GMT",
	"Sun Nov  6 08:49:37 1994", "19941106T084937Z", "1994-11-06T08:49:37Z", "1994-11-06t08:49:37.000z", "1994-11-06T08:49:37",
	"1994-11-06T14:19:37+05:30", "1994-11-06T14:19:37+0530", "1994-11-06 08:49:37+00:00",
}

func TestEverySpellingGivesTheSameTime(t *testing.T) {
	want := time.Date(1994, time.November, 6, 8, 49, 37, 0, time.UTC)
	for _, text := range spellings {
		if got, ok := Parse(text); !ok || !got.Equal(want) || got.Location() != time.UTC {
			t.Errorf("Parse(%q) = %v, %v", text, got, ok)
		}
	}
}

func TestInvalidAndAmbiguousDatesAreRefused(t *testing.T) {
	for _, text := range []string{"", "0", "-1", "tomorrow", "784111777", "06/11/1994 08:49:37", "Sun, 06 Nov 1994 08:49:37 CST", "1994-02-30T08:49:37Z"} {
		if got, ok := Parse(text); ok {
			t.Errorf("Parse(%q) = %v", text, got)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, text := range spellings {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, ok := Parse(text)
		if !ok || got.Year() < 0 || got.Year() > 9999 {
			return
		}
		if again, ok := Parse(got.Format(http.TimeFormat)); !ok || again.Unix() != got.Unix() {
			t.Errorf("%q is %v, which reads back as %v", text, got, again)
		}
	})
}
