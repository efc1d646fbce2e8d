package iam

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"objstore/cluster"
	"objstore/iam/policy"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// Unstated is the value of a field of a metadata.RuleOrigin that a proxy hides, or states without being trusted.
const Unstated = "unknown"

// senderKeys are the condition keys that describe how a request was sent, with their usual spelling.
var senderKeys = map[string]string{
	policy.KeySourceIP:         "aws:SourceIp",
	policy.KeySecureTransport:  "aws:SecureTransport",
	policy.KeyTLSVersion:       "s3:TlsVersion",
	policy.KeyUserAgent:        "aws:UserAgent",
	policy.KeyReferer:          "aws:Referer",
	policy.KeyAuthType:         "s3:authType",
	policy.KeySignatureVersion: "s3:signatureversion",
	policy.KeySignatureAge:     "s3:signatureAge",
	policy.KeyContentSHA256:    "s3:x-amz-content-sha256",
}

// ruleUse is what a rule's author is judged for. It decides the keys that the origin does not supply.
type ruleUse int

const (
	forTarget ruleUse = iota // they are absent
	forEvents                // they are policy.ErrUnrecorded, because no request is made
	forCopies                // they describe replication's reads
)

// RuleKeys is the policy.Context of a Rule. It remembers what the policies asked for, so that a
// denial can name it. It is not safe for concurrent use.
type RuleKeys struct {
	origin      metadata.RuleOrigin
	use         ruleUse
	plainTarget bool
	prefix      string
	asked       map[string]string
}

// CopyKeys returns the keys of replication's reads. Those count as secure only with an HTTPS target:
// a bucket that denies insecure transport must not cross the network in plain text.
//
// A rule that was stored below format level 5 has a zero origin until it is set again. Its reads
// have no aws:SourceIp, and only the target's scheme decides whether they are secure.
func CopyKeys(origin metadata.RuleOrigin, httpsTarget bool) *RuleKeys {
	return &RuleKeys{origin: origin, use: forCopies, plainTarget: !httpsTarget}
}

func isHTTPS(t *cluster.Target) bool { return strings.HasPrefix(t.URL, "https://") }

// Supplies reports whether a key comes from the rule, and not from one of its reads.
func (k *RuleKeys) Supplies(key string) bool {
	if key == policy.KeyUserAgent && k.origin.IsZero() { // a policy may exempt such a rule by the copier's
		return false
	}
	return senderKeys[key] != ""
}

// Values implements policy.Context.
func (k *RuleKeys) Values(key string) ([]string, error) {
	if key == policy.KeyPrefix && k.prefix != "" {
		return []string{k.prefix}, nil
	}
	if senderKeys[key] == "" {
		return nil, nil
	}
	value := k.value(key)
	if value == "" && k.use == forEvents {
		return nil, policy.ErrUnrecorded
	}
	if k.asked == nil {
		k.asked = map[string]string{}
	}
	k.asked[key] = cmp.Or(value, "absent")
	switch value {
	case "":
		return nil, nil
	case Unstated: // a guess could gain an Allow or escape a Deny
		return nil, oerr.Errorf(ruleOp, oerr.PermissionDenied, "a policy has a condition on a value that no proxy in OBJ_TRUSTED_PROXIES has stated")
	}
	return []string{value}, nil
}

// value returns one of senderKeys, or "".
func (k *RuleKeys) value(key string) string {
	switch {
	case key == policy.KeySourceIP:
		return k.origin.Address
	case key == policy.KeySecureTransport:
		return k.secure()
	case k.use != forCopies:
		return ""
	case key == policy.KeyTLSVersion && !k.plainTarget:
		return "1.2" // the lowest that a target may use
	case key == policy.KeyAuthType:
		return "REST-HEADER"
	case key == policy.KeySignatureVersion:
		return "AWS4-HMAC-SHA256"
	case key == policy.KeyContentSHA256:
		return "UNSIGNED-PAYLOAD"
	}
	return ""
}

func (k *RuleKeys) secure() string {
	scheme := k.origin.Scheme
	if scheme == Unstated || (scheme == "" && k.use != forCopies) {
		return scheme
	}
	return strconv.FormatBool(scheme != "http" && !k.plainTarget)
}

// describe returns the values that the policies asked for, in parentheses, or "".
func (k *RuleKeys) describe() string {
	if len(k.asked) == 0 {
		return ""
	}
	var values []string
	for _, key := range slices.Sorted(maps.Keys(k.asked)) {
		values = append(values, senderKeys[key]+" is "+k.asked[key])
	}
	return " (for this rule, " + strings.Join(values, " and ") + ")"
}

// advice says what may help besides a change of the policies.
func (k *RuleKeys) advice() string {
	address := k.asked[policy.KeySourceIP] != ""
	insecure := cmp.Or(k.asked[policy.KeySecureTransport], "true") != "true"
	scheme := insecure && k.origin.Scheme != "https" && (k.use != forCopies || !k.origin.IsZero())
	var steps []string
	if k.plainTarget && (insecure || k.asked[policy.KeyTLSVersion] != "") {
		steps = append(steps, "give the target an HTTPS address")
	}
	again := "set the rule again as a user who has the right"
	if address {
		again += ", from an allowed address"
	}
	if scheme {
		again += ", over HTTPS"
	}
	if address || scheme || len(steps) == 0 {
		steps = append(steps, again)
	}
	return strings.Join(steps, " and ")
}
