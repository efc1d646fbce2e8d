package parse

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
)

var leadingZeros = regexp.MustCompile(`^([+-]?)0[0_]*([0-9])`)

// Int reads a whole number: decimal, or hexadecimal with 0x. Underscores may group digits. Leading zeros do not mean octal.
func Int[T int | int64](text string) (T, error) {
	n, err := strconv.ParseInt(leadingZeros.ReplaceAllString(Trim(text), "$1$2"), 0, 64)
	switch {
	case errors.Is(err, strconv.ErrRange) || int64(T(n)) != n:
		return 0, fmt.Errorf("%q is out of range: use a number with fewer digits", text)
	case err != nil:
		return 0, fmt.Errorf("invalid number %q: use a whole number without commas, points or units", text)
	}
	return T(n), nil
}

// OrGoLiteral tries Go's integer syntax before read. Integer flags need it for compatibility: there, 010 is octal.
func OrGoLiteral[T int | int64](read Func[T]) Func[T] {
	return func(text string) (T, error) {
		if n, err := strconv.ParseInt(Trim(text), 0, 64); err == nil && int64(T(n)) == n {
			return T(n), nil
		}
		return read(text)
	}
}

// IntIn reads a whole number from lo to hi, inclusive.
func IntIn(lo, hi int) Func[int] { return inRange(Int[int], strconv.Itoa, lo, hi) }

// inRange adds a range check to read. Its error shows how the text was understood if that differs from the text.
func inRange[T cmp.Ordered](read Func[T], format func(T) string, lo, hi T) Func[T] {
	return func(text string) (T, error) {
		v, err := read(text)
		if err != nil || (lo <= v && v <= hi) {
			return v, err
		}
		shown := strconv.Quote(text)
		if format(v) != Trim(text) {
			shown += " (" + format(v) + ")"
		}
		return v, fmt.Errorf("%s is out of range: use %s to %s", shown, format(lo), format(hi))
	}
}
