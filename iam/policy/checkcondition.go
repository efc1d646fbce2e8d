package policy

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// carrier is a set of the kinds of request that give a condition key a value. If in doubt, an action
// counts as a carrier, so that no working policy is refused.
type carrier uint8

const (
	s3Port carrier = 1 << iota
	listing
	objectWrite
	objectDelete
	bucketWrite
	taggedObject // the decision sees the object's stored tags
	namedVersion
)

func carrierOf(a knownAction) (c carrier) {
	if hasPrefix(a.name, "admin:") {
		return 0
	}
	switch name := strings.TrimPrefix(a.name, "s3:"); {
	case hasPrefix(name, "listbucket") || isWatch(a.name):
		c = listing
	case name == "createbucket" || name == "tagresource" || hasPrefix(name, "putbucket"):
		c = bucketWrite
	case a.scope&onObject == 0 || name == "abortmultipartupload" || name == "listmultipartuploadparts":
	case name == "putobject":
		c = objectWrite
	case name == "deleteobject":
		c = objectDelete
	case name == "deleteobjectversion":
		c = objectDelete | namedVersion
	case name == "getobject":
		c = taggedObject
	case hasPrefix(name, "get") || hasPrefix(name, "delete"):
		c = taggedObject | namedVersion
	default:
		c = taggedObject | namedVersion | objectWrite
	}
	return c | s3Port
}

// carriersOfKey returns the requests that can have a key, or 0 for all, and says which they are.
func carriersOfKey(key string) (carrier, string) {
	switch key {
	case KeyPrefix, KeyDelimiter, KeyMaxKeys:
		return listing, "only listings do, so name objects in the Resource"
	case KeyVersionID:
		return namedVersion, "use an action for versions, such as s3:GetObjectVersion"
	case KeyACL, KeyGrantRead, KeyGrantWrite, KeyGrantReadACP, KeyGrantWriteACP, KeyGrantFullControl:
		return objectWrite | bucketWrite, "only requests that can set an ACL do"
	case KeyObjectOwnership, KeyLocationConstraint:
		return bucketWrite, "only s3:CreateBucket does"
	case KeyIfMatch, KeyIfNoneMatch:
		return objectWrite | objectDelete, "only writes and deletes do"
	case KeyAuthType, KeySignatureVersion, KeySignatureAge, KeyTLSVersion, KeyContentSHA256, KeySSECustomerAlgorithm:
		return s3Port, "only S3 requests do"
	}
	switch {
	case hasPrefix(key, KeyExistingObjectTag):
		return taggedObject, "stored tags do not govern uploads, deletes or listings, so name the objects in the Resource"
	case hasPrefix(key, KeyRequestObjectTag):
		return objectWrite, "for stored tags, use s3:ExistingObjectTag"
	case hasPrefix(key, "s3:"):
		return objectWrite, "only writes such as s3:PutObject do"
	}
	return 0, ""
}

// keyValues lists the values of the keys that have only a few, including those that only AWS serves.
var keyValues = map[string]string{
	KeySecureTransport:      "true false",
	KeyObjectCreation:       "true false",
	KeyPrincipalType:        "Account User AssumedRole FederatedUser Anonymous",
	KeyAuthType:             "REST-HEADER REST-QUERY-STRING POST",
	KeySignatureVersion:     "AWS AWS4-HMAC-SHA256 AWS4-ECDSA-P256-SHA256",
	KeyTLSVersion:           "1.0 1.1 1.2 1.3",
	KeyLockMode:             "GOVERNANCE COMPLIANCE",
	KeyLockLegalHold:        "ON OFF",
	KeyMetadataDirective:    "COPY REPLACE",
	KeyIfNoneMatch:          "*",
	KeySSE:                  "AES256 aws:kms aws:kms:dsse aws:fsx",
	KeySSECustomerAlgorithm: "AES256",
	KeyObjectOwnership:      "BucketOwnerEnforced BucketOwnerPreferred ObjectWriter",
	KeyACL: "private public-read public-read-write authenticated-read aws-exec-read " +
		"bucket-owner-read bucket-owner-full-control log-delivery-write",
	KeyStorageClass: "STANDARD REDUCED_REDUNDANCY STANDARD_IA ONEZONE_IA INTELLIGENT_TIERING " +
		"GLACIER GLACIER_IR DEEP_ARCHIVE OUTPOSTS SNOW EXPRESS_ONEZONE",
}

// keySamples has a value for each of the other keys whose values are all of one type.
var keySamples = map[string]string{
	KeySourceIP:          "192.0.2.1",
	KeyCurrentTime:       "2030-01-31T12:00:00Z",
	KeyLockRetainUntil:   "2030-01-31T12:00:00Z",
	KeyEpochTime:         "1896091200",
	KeyMaxKeys:           "100",
	KeySignatureAge:      "600000",
	KeyLockRemainingDays: "30",
	KeyPrincipalARN:      rootARN,
}

func (c *checker) checkCondition(cond *condition) {
	_, tag, _ := strings.Cut(cond.key, "/")
	if c.report("condition key", cond.keyName, cond.negated, cmp.Or(strayCharacter(tag), operatorProblem(cond))) {
		return
	}
	c.checkCarried(cond)
	for i := range cond.operands {
		if o := &cond.operands[i]; len(o.patterns) > 0 {
			c.report(fmt.Sprintf("for %.80q, the value", cond.keyName), o.text, cond.negated, c.valueProblem(cond, o))
		}
	}
}

// operatorProblem finds an operator that is of no use with its key.
func operatorProblem(cond *condition) problem {
	if cond.family == null {
		always := []string{KeySecureTransport, KeySourceIP, KeyCurrentTime, KeyEpochTime, KeyUserID, KeyPrincipalType}
		if slices.Contains(always, cond.key) && !slices.ContainsFunc(cond.operands, func(o operand) bool { return !o.truth }) {
			return problemf(Void, "is never missing; compare its value instead of using Null")
		}
		return problem{}
	}
	sample, _, _ := strings.Cut(cmp.Or(keyValues[cond.key], keySamples[cond.key]), " ")
	if _, ok := cond.family.parseValue(sample); sample != "" && !ok {
		return problemf(Slip, "has values such as %q; use an operator for that type", sample)
	}
	return problem{}
}

// checkCarried finds actions whose requests never have the condition's key.
func (c *checker) checkCarried(cond *condition) {
	carriers, advice := carriersOfKey(cond.key)
	without := slices.IndexFunc(c.entries, func(e actionEntry) bool { return e.carries&carriers == 0 })
	if carriers == 0 || without < 0 {
		return
	}
	some := slices.ContainsFunc(c.entries, func(e actionEntry) bool { return e.carries&carriers != 0 })
	onObjects := slices.IndexFunc(c.entries, func(e actionEntry) bool { return e.carries&carriers == 0 && e.scope&onObject != 0 })
	selectsData := cond.key == KeyPrefix || carriers == taggedObject
	severity, outcome := Void, "never"
	exception := false
	switch holds, _ := cond.holdsFor(&evaluation{}, c.s.effect, nil); { // without values, it cannot fail
	case holds && some && (cond.ifExists || c.s.effect == Deny):
		return
	case holds && selectsData && cond.negated && c.s.effect == Allow && onObjects >= 0:
		severity, outcome = Slip, "always" // the objects that it seems to leave out are allowed
		exception, without = true, onObjects
	case holds:
		severity, outcome = Doubt, "always"
	case some && !selectsData:
		severity = Hint // the action is merely superfluous
	}
	c.add(severity, "the condition on %.80q %s holds for %s, whose requests do not have that key; %s",
		cond.keyName, outcome, c.entries[without].name, advice)
	c.findings[len(c.findings)-1].Exception = exception
}

// valueProblem checks an operand of a String or Arn operator.
func (c *checker) valueProblem(cond *condition, o *operand) problem {
	if cond.key == KeyDelimiter { // any character can be one
		return problem{}
	}
	p := joinARN(o.patterns)
	if cond.family == stringFold {
		for i := range p {
			p[i].text = lower(p[i].text)
		}
	}
	if found := cmp.Or(strayCharacter(o.text), inertVariable(o.text, p)); found.text != "" {
		return found
	}
	if (cond.family == stringEquals || cond.family == stringFold) && cond.key != KeyIfMatch && cond.key != KeyIfNoneMatch &&
		strings.Count(p.literals(), "*") > strings.Count(o.text, "${*}") {
		return problemf(Slip, "has a *, which is no wildcard for this operator; use StringLike or StringNotLike, or ${*} for the character")
	}
	switch {
	case cond.key == KeyUsername:
		return c.nameProblem(p, cond.negated)
	case cond.key == KeyPrincipalARN:
		return c.arnProblem(p, cond.negated)
	case cond.key == KeyCopySource:
		if p.scope() == onBucket {
			return problemf(Void, "names no object; use StringLike with %.200q", o.text+"/*")
		}
		return bucketProblem("", o.text, p)
	case p.has(variable):
		return problem{}
	case cond.key == KeyUserID && !match(p, AnonymousID):
		return c.idProblem(p, cond.negated)
	case cond.key == KeyBucketOwner:
		return new(checker).idProblem(p, cond.negated) // a bucket outlives its owner, so no user is looked up
	case keyValues[cond.key] != "":
		return choiceProblem(p, strings.Fields(keyValues[cond.key]), cond.family == stringFold)
	}
	return formProblem(cond, p)
}

// joinARN undoes splitARN. It returns a copy, in which no two literals are adjacent.
func joinARN(parts []pattern) (whole pattern) {
	for i, part := range parts {
		if i > 0 {
			part = append(pattern{{text: ":"}}, part...)
		}
		for _, t := range part {
			if last := len(whole) - 1; last >= 0 && t.kind == literal && whole[last].kind == literal {
				whole[last].text += t.text
			} else {
				whole = append(whole, t)
			}
		}
	}
	return whole
}

// choiceProblem requires p to match one of a key's values.
func choiceProblem(p pattern, values []string, fold bool) problem {
	if slices.ContainsFunc(values, func(v string) bool { return match(p, v) || (fold && match(p, lower(v))) }) {
		return problem{}
	}
	for _, v := range values {
		if strings.EqualFold(v, p.literals()) {
			return problemf(Void, "can never match; did you mean %q?", v)
		}
	}
	return problemf(Void, "can never match; the values are %s", strings.Join(values, ", "))
}

// formProblem finds a value that is not in the form in which requests supply its key.
func formProblem(cond *condition, p pattern) problem {
	const unsigned = "UNSIGNED-PAYLOAD"
	text := p.literals()
	switch cond.key {
	case KeySourceIP:
		if addr, err := netip.ParseAddr(text); strings.Contains(text, "/") || (p.fixed() && (err != nil || addr.String() != text)) {
			return problemf(Void, "can never match as text; use IpAddress or NotIpAddress")
		}
	case KeyLocationConstraint:
		if text != lower(text) {
			return problemf(Void, "can never match; write it in lower case")
		}
	case KeyContentSHA256:
		if strings.EqualFold(strings.ReplaceAll(text, "_", "-"), unsigned) {
			return choiceProblem(p, []string{unsigned}, cond.family == stringFold)
		}
	case KeyIfMatch:
		if strings.Contains(text, `"`) {
			return problemf(Void, "can never match; write the ETag without quotes")
		}
	case KeyPrefix:
		if hasPrefix(text, resourcePrefix) || hasPrefix(text, "s3://") {
			return problemf(Slip, "names a bucket; give only the start of the keys")
		}
		if hasPrefix(p.head(), "/") && text != "/" {
			return problemf(Doubt, "matches only keys that start with a slash; remove the slash")
		}
	}
	return problem{}
}
