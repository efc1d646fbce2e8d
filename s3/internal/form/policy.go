package form

import (
	"encoding/base64"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"objstore/internal/base/parse"
	"objstore/s3/apierr"
)

// Policy is a POST policy (https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-HTTPPOSTConstructPolicy.html).
type Policy struct {
	// MinSize and MaxSize are the allowed sizes of the file in bytes, inclusive.
	MinSize, MaxSize int64

	expiration time.Time
	conditions []condition
}

// condition restricts one field. A field that is absent counts as empty.
type condition struct {
	operator string // "eq" or "starts-with"
	field    string // in lower case
	value    string
}

func invalidPolicy(format string, args ...any) error {
	return apierr.Errorf(apierr.InvalidPolicyDocument, "Invalid Policy: "+format, args...)
}

// ParsePolicy parses the value of a form's policy field.
func ParsePolicy(encoded string) (*Policy, error) {
	document, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		return nil, invalidPolicy("The policy field is not valid base64.")
	}
	document = parse.TrimBOM(document)
	// S3 has two escapes that JSON lacks. The first pair keeps an escaped backslash from starting one.
	text := strings.NewReplacer(`\\`, `\\`, `\$`, `$`, `\v`, `\u000b`).Replace(string(document))
	var elements map[string]json.RawMessage // a struct would match names in any letter case
	if err := json.Unmarshal([]byte(text), &elements); err != nil {
		return nil, invalidPolicy("The policy is not a valid JSON object.")
	}
	for name := range elements {
		if name != "expiration" && name != "conditions" {
			return nil, invalidPolicy("Unexpected element %.64q. A policy has expiration and conditions.", name)
		}
	}
	p := &Policy{MaxSize: math.MaxInt64}
	if err := json.Unmarshal(elements["expiration"], &p.expiration); err != nil || p.expiration.IsZero() {
		return nil, invalidPolicy("expiration must be a time such as 2030-01-01T12:00:00Z.")
	}
	var conditions []json.RawMessage
	if err := json.Unmarshal(elements["conditions"], &conditions); err != nil || conditions == nil {
		return nil, invalidPolicy("conditions must be a list.")
	}
	for i, raw := range conditions {
		if !p.add(raw) {
			return nil, invalidPolicy(`Condition %d must be {"field": "value"}, ["eq", "$field", "value"], `+
				`["starts-with", "$field", "prefix"] or ["content-length-range", min, max] with 0 <= min <= max.`, i+1)
		}
	}
	return p, nil
}

// scalar is a JSON string, or the text of a JSON number.
type scalar string

// UnmarshalJSON implements json.Unmarshaler.
func (s *scalar) UnmarshalJSON(data []byte) error {
	if data[0] == '"' {
		return json.Unmarshal(data, (*string)(s))
	}
	*s = scalar(data)
	_, err := strconv.ParseFloat(string(data), 64)
	return err
}

// add adds a condition and reports whether it is valid.
func (p *Policy) add(raw json.RawMessage) bool {
	var exact map[string]scalar
	if json.Unmarshal(raw, &exact) == nil {
		for field, value := range exact {
			p.conditions = append(p.conditions, condition{"eq", strings.ToLower(field), string(value)})
		}
		return len(exact) == 1
	}
	var list []scalar
	if json.Unmarshal(raw, &list) != nil || len(list) != 3 {
		return false
	}
	switch operator := strings.ToLower(string(list[0])); operator {
	case "eq", "starts-with":
		field, ok := strings.CutPrefix(strings.ToLower(string(list[1])), "$")
		p.conditions = append(p.conditions, condition{operator, field, string(list[2])})
		return ok
	case "content-length-range":
		low, lowOK := parseSize(list[1])
		high, highOK := parseSize(list[2])
		p.MinSize, p.MaxSize = max(p.MinSize, low), min(p.MaxSize, high)
		return lowOK && highOK && low <= high
	}
	return false
}

// parseSize also accepts 1e7 and 1048576.0, which is how some languages write a computed limit.
func parseSize(text scalar) (int64, bool) {
	size, err := strconv.ParseFloat(string(text), 64)
	if err != nil || size < 0 || size != math.Trunc(size) {
		return 0, false
	}
	return int64(min(size, 1<<62)), true
}

func denied(format string, args ...any) error {
	return apierr.Errorf(apierr.AccessDenied, "Invalid according to Policy: "+format, args...)
}

// Check refuses fields that break a condition or that no condition covers. fields must include the bucket.
func (p *Policy) Check(fields map[string]string, now time.Time) error {
	if now.After(p.expiration) {
		return denied("Policy expired.")
	}
	covered := map[string]bool{"policy": true, "x-amz-signature": true, "signature": true, "awsaccesskeyid": true}
	for _, c := range p.conditions {
		if !c.holds(fields[c.field]) {
			value := c.value
			if c.field == "x-amz-security-token" || strings.HasSuffix(c.field, "-customer-key") {
				value = "…"
			}
			return denied("Policy Condition failed: [%q, %.64q, %.256q]", c.operator, "$"+c.field, value)
		}
		covered[c.field] = true
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if !covered[name] && !strings.HasPrefix(name, "x-ignore-") {
			return denied("Extra input fields: %.64s. Each field, and the bucket, needs a condition.", name)
		}
	}
	return nil
}

func (c condition) holds(value string) bool {
	if c.operator == "eq" {
		return value == c.value
	}
	if c.field != "content-type" {
		return strings.HasPrefix(value, c.value)
	}
	// Browsers use the last type of "image/png, text/html", so every type must match.
	for mediaType := range strings.SplitSeq(value, ",") {
		if !strings.HasPrefix(strings.TrimSpace(mediaType), c.value) {
			return false
		}
	}
	return true
}
