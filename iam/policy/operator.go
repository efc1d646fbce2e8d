package policy

import (
	"cmp"
	"fmt"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// operator is a condition operator, without IfExists and set operators.
type operator struct {
	family  family
	negated bool
	order   order // the results of a comparison that match, for numbers and dates
}

// family is the type of an operator's values, and for strings the way they are compared.
type family uint8

const (
	stringEquals family = iota
	stringFold
	stringLike
	arn
	numeric
	date
	boolean
	ipAddress
	null
)

// order is a set of the results of a comparison.
type order uint8

const (
	less order = 1 << iota
	equal
	greater
)

var operators = map[string]operator{
	"StringEquals":              {family: stringEquals},
	"StringNotEquals":           {family: stringEquals, negated: true},
	"StringEqualsIgnoreCase":    {family: stringFold},
	"StringNotEqualsIgnoreCase": {family: stringFold, negated: true},
	"StringLike":                {family: stringLike},
	"StringNotLike":             {family: stringLike, negated: true},
	"ArnEquals":                 {family: arn},
	"ArnNotEquals":              {family: arn, negated: true},
	"ArnLike":                   {family: arn},
	"ArnNotLike":                {family: arn, negated: true},
	"NumericEquals":             {family: numeric, order: equal},
	"NumericNotEquals":          {family: numeric, order: equal, negated: true},
	"NumericLessThan":           {family: numeric, order: less},
	"NumericLessThanEquals":     {family: numeric, order: less | equal},
	"NumericGreaterThan":        {family: numeric, order: greater},
	"NumericGreaterThanEquals":  {family: numeric, order: greater | equal},
	"DateEquals":                {family: date, order: equal},
	"DateNotEquals":             {family: date, order: equal, negated: true},
	"DateLessThan":              {family: date, order: less},
	"DateLessThanEquals":        {family: date, order: less | equal},
	"DateGreaterThan":           {family: date, order: greater},
	"DateGreaterThanEquals":     {family: date, order: greater | equal},
	"Bool":                      {family: boolean},
	"IpAddress":                 {family: ipAddress},
	"NotIpAddress":              {family: ipAddress, negated: true},
	"Null":                      {family: null},
}

// iamAccount matches the start of an IAM ARN, up to and including the account.
var iamAccount = regexp.MustCompile(`^arn:(?:aws[a-z-]*|\*):iam:\*?:[\w*?-]*:`)

// arnParts is the number of parts of an ARN. Each is matched separately, and only the last may contain colons.
const arnParts = 6

// scalar is a value that is not compared as text. Its family says which field is set.
type scalar struct {
	number float64
	time   time.Time
	truth  bool
	addr   netip.Addr
}

// operand is a value in a policy's condition.
type operand struct {
	scalar
	patterns []pattern // one for a string, and arnParts for an ARN
	network  netip.Prefix
	text     string // as written
	fold     bool   // it names a user, so patterns and values are compared in lower case
}

func (f family) parseOperand(text string, variables bool) (operand, error) {
	var o operand
	var ok bool
	var want string
	switch f {
	case stringEquals, stringFold, stringLike:
		p, err := parsePattern(text, syntax{wildcards: f == stringLike, variables: variables})
		return operand{patterns: []pattern{p}}, err
	case arn:
		p, err := parsePattern(text, syntax{wildcards: true, variables: variables})
		if err != nil {
			return o, err
		}
		o.patterns = splitARN(p)
		ok, want = len(o.patterns) == arnParts, "an ARN such as arn:aws:iam:::user/NAME"
	case ipAddress:
		o.network, ok = parseNetwork(text)
		want = "an IP address or a network such as 192.0.2.0/24"
	case numeric:
		o.scalar, ok = f.parseValue(text)
		want = "a number"
	case date:
		o.scalar, ok = f.parseValue(text)
		want = "a time such as 2030-01-31T12:00:00Z, or seconds since 1970"
	case boolean, null:
		o.scalar, ok = f.parseValue(text)
		want = "true or false"
	}
	if !ok {
		return o, fmt.Errorf("%q is not %s", text, want)
	}
	return o, nil
}

// splitARN splits p into at most arnParts patterns, at the colons in its literals.
func splitARN(p pattern) []pattern {
	var parts []pattern
	var part pattern
	for _, t := range p {
		for t.kind == literal && len(parts) < arnParts-1 {
			before, after, found := strings.Cut(t.text, ":")
			if !found {
				break
			}
			parts = append(parts, append(part, token{text: before}))
			part, t.text = nil, after
		}
		part = append(part, t)
	}
	return append(parts, part)
}

// parseValue parses a request's value, and reports whether it has the family's type.
func (f family) parseValue(text string) (v scalar, ok bool) {
	var err error
	switch f {
	case numeric:
		v.number, err = strconv.ParseFloat(text, 64)
		return v, err == nil && strings.Trim(text, "0123456789+-.eE") == "" // not NaN, Inf or hexadecimal
	case date:
		v.time, ok = parseTime(text)
		return v, ok
	case boolean, null:
		v.truth = strings.EqualFold(text, "true")
		return v, v.truth || strings.EqualFold(text, "false")
	case ipAddress:
		v.addr, err = netip.ParseAddr(text)
		v.addr = v.addr.Unmap().WithZone("")
		return v, err == nil
	default:
		return v, true
	}
}

// parseTime parses seconds since 1970, or a W3C profile of ISO 8601. A time without a zone is in UTC.
func parseTime(text string) (time.Time, bool) {
	const yearDigits, maxDigits = 4, 12
	if len(text) != yearDigits && len(text) <= maxDigits && strings.Trim(text, "0123456789") == "" {
		seconds, err := strconv.ParseInt(text, 10, 64)
		return time.Unix(seconds, 0), err == nil
	}
	for _, layout := range [...]string{time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05", time.DateOnly, "2006-01", "2006"} {
		if t, err := time.Parse(layout, text); err == nil {
			return t, true
		}
	}
	return time.Time{}, false
}

// parseNetwork parses a network or one address. An IPv4 network in IPv6 notation becomes IPv4, as addresses do.
func parseNetwork(text string) (netip.Prefix, bool) {
	network, err := netip.ParsePrefix(text)
	if err != nil {
		addr, err := netip.ParseAddr(text)
		if err != nil || addr.Zone() != "" {
			return netip.Prefix{}, false
		}
		network = netip.PrefixFrom(addr, addr.BitLen())
	}
	if network.Addr().Is4In6() {
		network = netip.PrefixFrom(network.Addr().Unmap(), network.Bits()-96)
	}
	return network.Masked(), network.IsValid()
}

// compare reports whether a request's value, given as text and parsed, matches an operand. It ignores negation.
func (op operator) compare(e *evaluation, text string, v *scalar, o *operand) (bool, error) {
	switch op.family {
	case stringEquals, stringLike:
		return matchIn(e, o.patterns[0], text)
	case stringFold:
		return equalFoldIn(e, o.patterns[0], text)
	case arn:
		return matchARN(e, o.patterns, text)
	case numeric:
		return op.order.has(cmp.Compare(v.number, o.number)), nil
	case date:
		return op.order.has(v.time.Compare(o.time)), nil
	case ipAddress:
		return o.network.Contains(v.addr), nil
	default:
		return v.truth == o.truth, nil
	}
}

// has reports whether o contains a result of cmp.Compare.
func (o order) has(result int) bool { return o&(less<<(result+1)) != 0 }

func matchARN(e *evaluation, parts []pattern, text string) (bool, error) {
	for _, p := range parts[:arnParts-1] {
		part, rest, found := strings.Cut(text, ":")
		if ok, err := matchIn(e, p, part); !ok || !found {
			return false, err
		}
		text = rest
	}
	return matchIn(e, parts[arnParts-1], text)
}
