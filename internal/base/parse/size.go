package parse

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
)

var (
	sizeSyntax  = regexp.MustCompile(`^([0-9]+\.?[0-9]*|\.[0-9]+)[\s\pZ]*([a-zA-Z]*)$`)
	decimalSize = regexp.MustCompile(`^([0-9.]+)[\s\pZ]*([KMGT])B?$`)
)

// Size reads a number of bytes. K, KB, M, MB and so on are powers of 1000; Ki, KiB, Mi and MiB are powers of 1024.
// Letter case does not matter. A fraction such as 1.1GiB is rounded down to whole bytes.
func Size(text string) (int64, error) {
	invalid := func(why string) (int64, error) { return 0, fmt.Errorf("invalid size %q: %s", text, why) }
	match := sizeSyntax.FindStringSubmatch(Trim(text))
	switch {
	case strings.Contains(text, ","): // humanize would read 1,5GiB as 15GiB
		return invalid("a comma is ambiguous; use a decimal point and no thousands separator, such as 1.5GiB or 1500MB")
	case strings.HasPrefix(Trim(text), "-"):
		return invalid("it is negative; use a size such as 64MiB")
	case match == nil:
		return invalid("use a number and a unit, such as 64MiB or 1.5GB")
	}
	number, unit := match[1], match[2]
	n, err := humanize.ParseBigBytes(number + unit) // ParseBytes would round through float64
	switch {
	case err != nil:
		return invalid(fmt.Sprintf("unknown unit %q; use B, KB, MB, GB, TB, KiB, MiB, GiB or TiB", unit))
	case !n.IsInt64():
		return 0, fmt.Errorf("%q is out of range: use less than 8EiB", text)
	case strings.Contains(number, ".") && (unit == "" || strings.EqualFold(unit, "B")),
		n.Sign() == 0 && strings.Trim(number, "0.") != "":
		return invalid("bytes cannot have a fraction; use a whole number or a larger unit")
	}
	return n.Int64(), nil
}

// SizeIn reads a size from lo to hi bytes, inclusive, that is a multiple of step. If it refuses a decimal size whose
// binary counterpart is valid, the error suggests that one.
func SizeIn(lo, hi, step int64) Func[int64] {
	read := func(text string) (int64, error) {
		n, err := inRange(Size, describeSize, lo, hi)(text)
		if err == nil && n%step != 0 {
			err = fmt.Errorf("%q (%s) is not a multiple of %s", text, describeSize(n), FormatSize(step))
		}
		return n, err
	}
	return func(text string) (int64, error) {
		n, err := read(text)
		if match := decimalSize.FindStringSubmatch(strings.ToUpper(Trim(text))); err != nil && match != nil {
			binary := match[1] + match[2] + "iB"
			if _, binaryErr := read(binary); binaryErr == nil {
				err = fmt.Errorf("%w; %sB is a decimal unit, so try %s", err, match[2], binary)
			}
		}
		return n, err
	}
}

// FormatSize writes n exactly: in the largest binary unit that divides it, or else as a plain number of bytes.
func FormatSize(n int64) string {
	unit := ""
	for _, next := range []string{"KiB", "MiB", "GiB", "TiB"} {
		if n == 0 || n%humanize.KiByte != 0 {
			break
		}
		n, unit = n/humanize.KiByte, next
	}
	return strconv.FormatInt(n, 10) + unit
}

func describeSize(n int64) string {
	if n%humanize.KiByte != 0 {
		return FormatSize(n) + " bytes"
	}
	return FormatSize(n)
}
