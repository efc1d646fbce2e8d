package ui

import (
	"fmt"
	"html/template"
	"math"
	"net/url"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
)

// templateFuncs returns the functions of templates. Those that take a number accept every numeric type.
func templateFuncs() template.FuncMap {
	return template.FuncMap{
		"bytes":   func(n any) string { return Bytes(toFloat(n)) },
		"count":   func(n any) string { return humanize.Comma(int64(toFloat(n))) },
		"plural":  func(n any, noun string) string { return Plural(int64(toFloat(n)), noun) },
		"time":    Time,
		"link":    URL,
		"join":    strings.Join,
		"visible": Visible,
	}
}

func toFloat(n any) float64 { return reflect.ValueOf(n).Convert(reflect.TypeFor[float64]()).Float() }

// Bytes formats a size with binary units, such as "1.5 GiB".
func Bytes(n float64) string {
	units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}
	for math.Round(n) >= 1000 && len(units) > 1 {
		n, units = n/1024, units[1:]
	}
	if n >= 99.95 || units[0] == "B" {
		return fmt.Sprintf("%.0f %s", n, units[0])
	}
	return fmt.Sprintf("%.1f %s", n, units[0])
}

// Rate formats a throughput, such as "1.5 GiB/s".
func Rate(bytesPerSecond float64) string { return Bytes(bytesPerSecond) + "/s" }

// Plural formats a count and a noun, such as "1,200 objects".
func Plural(n int64, noun string) string { return english.Plural(int(n), noun, "") }

// Time formats a time in UTC, as logs and commands do. The zero time is a dash.
func Time(t time.Time) string {
	if t.IsZero() {
		return "–"
	}
	return t.UTC().Format("2006-01-02 15:04:05 UTC")
}

// URL returns the address of a console page, such as URL("objects", "bucket", name). It omits empty parameters.
func URL(page string, namesAndValues ...string) string {
	query := url.Values{}
	for i := 0; i+1 < len(namesAndValues); i += 2 {
		if namesAndValues[i+1] != "" {
			query.Set(namesAndValues[i], namesAndValues[i+1])
		}
	}
	if len(query) == 0 {
		return Root + page
	}
	return Root + page + "?" + query.Encode()
}

// Visible escapes the characters of a name that a browser would hide or that would reorder the text around them.
func Visible(name string) string {
	var b strings.Builder
	for len(name) > 0 {
		r, size := utf8.DecodeRuneInString(name)
		if (r == utf8.RuneError && size == 1) || unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp) {
			b.WriteString(strings.Trim(strconv.QuoteToASCII(name[:size]), `"`))
		} else {
			b.WriteRune(r)
		}
		name = name[size:]
	}
	return b.String()
}

// VisibleLines is Visible for a text whose line breaks and tabs are only layout.
func VisibleLines(text string) string {
	var b strings.Builder
	for line := range strings.SplitSeq(strings.NewReplacer("\r\n", "\n", "\t", "    ").Replace(strings.TrimSpace(text)), "\n") {
		b.WriteString(Visible(line) + "\n")
	}
	return strings.TrimSuffix(b.String(), "\n")
}
