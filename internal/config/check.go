package config

import (
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"

	"objstore/internal/base/parse"
)

const (
	minAccessKey, maxAccessKey = 3, 128
	minSecretKey, maxSecretKey = 8, 128
	maxRegion                  = 64
	maxDomain                  = 253
	maxDevices                 = 512
)

// within reports whether v has lo to hi bytes, all of them from set.
func within(v string, lo, hi int, set string) bool {
	ok := len(v) >= lo && len(v) <= hi
	for i := range len(v) {
		ok = ok && strings.IndexByte(set, v[i]) >= 0
	}
	return ok
}

const maxRack = 64 // cluster.MaxNameLen

const lowerDigits = "abcdefghijklmnopqrstuvwxyz0123456789"

// readDevices looks at the form only: which devices there are is seen at start.
func readDevices(v string) (string, error) {
	list, err := parse.Joined(parse.Name)(strings.Trim(v, ","))
	if err != nil || !within(list, 0, maxDevices, lowerDigits+strings.ToUpper(lowerDigits)+"-_.:@,") {
		return "", expected(v, "a comma-separated list of device[:port][@address]")
	}
	return list, nil
}

// readList checks a list with read and returns it without spaces and empty items.
func readList[T any](read parse.Func[[]T]) parse.Func[string] {
	return func(v string) (string, error) {
		if _, err := read(v); err != nil {
			return "", err
		}
		return parse.Joined(parse.Name)(v)
	}
}

func readClass(v string) (string, error) {
	n, err := parse.OrAuto(Auto, parse.IntIn(0, math.MaxUint8))(v)
	if n == Auto {
		return "auto", err
	}
	return strconv.Itoa(n), err
}

func readRegion(v string) (string, error) {
	region := strings.ToLower(v)
	if !within(region, 1, maxRegion, lowerDigits+"-") {
		return "", expected(v, "1 to 64 letters, digits and hyphens, such as us-east-1")
	}
	return region, nil
}

// readRack ignores case, so that a typing difference does not turn one rack into two.
func readRack(v string) (string, error) {
	rack := strings.ToLower(v)
	if !within(rack, 1, maxRack, lowerDigits+"-_.") {
		return "", expected(v, "1 to 64 letters, digits, hyphens, underscores and dots, such as rack-1")
	}
	return rack, nil
}

// readDomain also takes the URL that clients use: its scheme and port play no part in finding the bucket.
func readDomain(v string) (string, error) {
	domain := strings.ToLower(v)
	if strings.ContainsAny(domain, ":/") {
		a, err := parse.Address(domain)
		if err != nil {
			return "", err
		}
		domain = a.Host
	}
	domain = strings.TrimSuffix(domain, ".")
	if !within(domain, 1, maxDomain, lowerDigits+"-.") || slices.Contains(strings.Split(domain, "."), "") {
		return "", expected(v, "a domain name, such as s3.example.net")
	}
	return domain, nil
}

// readAccessKey keeps out what SigV4's credential scope cannot carry: "/" separates its fields. The error omits the value,
// which may be the secret key given by mistake.
func readAccessKey(v string) (string, error) {
	if !within(v, minAccessKey, maxAccessKey, lowerDigits+strings.ToUpper(lowerDigits)+"-_.") {
		return "", errors.New("invalid access key: use 3 to 128 letters, digits, hyphens, dots and underscores")
	}
	return v, nil
}

func readSecretKey(v string) (string, error) {
	if _, err := parse.Secret(v); err != nil || v == "" {
		return "", err
	}
	if len(v) < minSecretKey || len(v) > maxSecretKey || strings.ContainsFunc(v, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return "", errors.New("invalid secret: use 8 to 128 printable ASCII characters without spaces")
	}
	return v, nil
}
