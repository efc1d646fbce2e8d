package parse

import (
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"
)

// Expiry reads a duration from now, a date or a time with its zone. "never" is the zero time.
func Expiry(text string, now time.Time) (time.Time, error) {
	text = Trim(text)
	if strings.EqualFold(text, "never") {
		return time.Time{}, nil
	}
	for _, layout := range []string{time.DateOnly, time.RFC3339, "2006-01-02 15:04:05 UTC", "2006-01-02 15:04 UTC"} {
		if t, err := time.Parse(layout, strings.ToUpper(text)); err == nil && !t.IsZero() {
			return t.UTC(), nil
		}
	}
	period := strings.TrimPrefix(strings.ToLower(text), "in ")
	if months := calendarMonths(period); months > 0 {
		return now.UTC().AddDate(0, months, 0), nil
	}
	if d, err := Duration(period); err == nil && d > 0 {
		return now.Add(d).UTC(), nil
	}
	return time.Time{}, fmt.Errorf("invalid value %q; use a duration such as 30d, a date such as 2030-01-31, an RFC 3339 time, or never", text)
}

// calendarMonths reads whole months or years, such as "6 months" or "1y". It returns 0 for any other text.
func calendarMonths(text string) int {
	unit := strings.TrimLeft(text, "0123456789")
	n, err := strconv.ParseUint(strings.TrimSuffix(text, unit), 10, 16)
	if err != nil {
		return 0
	}
	switch Trim(unit) {
	case "mo", "month", "months":
		return int(n)
	case "y", "year", "years":
		return 12 * int(n)
	}
	return 0
}

// Networks reads a list of networks and addresses. "any" is the empty list, which is not nil.
func Networks(text string) ([]netip.Prefix, error) {
	if strings.EqualFold(Trim(text), "any") {
		return []netip.Prefix{}, nil
	}
	list, err := List(func(item string) (netip.Prefix, error) {
		item = Trim(item)
		if addr, err := netip.ParseAddr(item); err == nil {
			return addr.Unmap().Prefix(addr.Unmap().BitLen())
		}
		network, err := netip.ParsePrefix(item)
		if err != nil {
			return network, fmt.Errorf("invalid network %q; use a form such as 10.1.0.0/16, or any", item)
		}
		return network.Masked(), nil
	})(text)
	if err == nil && len(list) == 0 {
		err = errors.New("no network given; use a form such as 10.1.0.0/16, or any")
	}
	return list, err
}

// Bucket reads the name of a bucket, which may have the form s3://NAME/.
func Bucket(text string) (string, error) {
	return Name(strings.TrimSuffix(strings.TrimPrefix(Trim(text), "s3://"), "/"))
}
