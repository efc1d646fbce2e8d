package s3

import (
	"cmp"
	"encoding/hex"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"objstore/iam"
	"objstore/iam/policy"
	"objstore/internal/edge/forwarded"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/s3/apierr"
	"objstore/s3/auth"
)

// conditionKeys is the policy.Context of one decision. A key has a value only if the operation uses it, and in the form
// in which the handler uses it. So input that the handler ignores can satisfy no condition.
// Handler.keysPool recycles them.
type conditionKeys struct {
	q *request
	permission
	request iam.Request
	values  []string // backs the results of Values
}

// objectTags holds the tags of an existing object. They are looked up only if a policy asks for them.
type objectTags struct {
	known   bool
	used    bool     // a decision depended on them
	version ident.ID // zero if there is no such object
	pairs   []metadata.Pair

	current *metadata.VersionID // of the key, once reconsiderRead has needed it; zero if there is none

	deferred bool // the caller does the lookup, if a decision returns errTagsDeferred or errCurrentDeferred
}

// Values implements policy.Context.
func (c *conditionKeys) Values(key string) ([]string, error) {
	if rule := c.q.access.rule; rule != nil && rule.Supplies(key) {
		return rule.Values(key)
	}
	r := c.q.r
	switch key {
	case policy.KeySecureTransport:
		c.q.access.askedTransport.Store(true)
		return c.known(forwarded.Of(r).SecureTransport())
	case policy.KeyTLSVersion:
		c.q.access.askedTransport.Store(true)
		return c.known(forwarded.Of(r).TLSVersion())
	case policy.KeySourceIP:
		return c.known(forwarded.Of(r).SourceIP())
	case policy.KeyUserAgent:
		return c.one(r.UserAgent())
	case policy.KeyReferer:
		return c.one(r.Referer())
	case policy.KeyAuthType, policy.KeySignatureVersion, policy.KeySignatureAge, policy.KeyContentSHA256:
		return c.one(c.q.signatureKey(key))
	case policy.KeyVersionID:
		return c.one(c.version)
	case policy.KeySSECustomerAlgorithm:
		return c.encryption(key)
	}
	if name, ok := strings.CutPrefix(key, policy.KeyExistingObjectTag); ok {
		return c.existingTag(name)
	}
	switch {
	case key == policy.KeyPrefix && c.prefix != "":
		return c.one(c.prefix)
	case !c.own:
		return nil, nil
	}
	return c.ownValues(key)
}

// ownValues returns the keys that describe what the request does to its own bucket or object.
func (c *conditionKeys) ownValues(key string) ([]string, error) {
	q := c.q
	switch key {
	case policy.KeyPrefix, policy.KeyDelimiter, policy.KeyMaxKeys:
		return c.listParam(strings.TrimPrefix(key, "s3:"))
	case policy.KeyACL:
		return c.header(q.op.takesACL(), key, strings.ToLower)
	case policy.KeyGrantRead, policy.KeyGrantWrite, policy.KeyGrantReadACP, policy.KeyGrantWriteACP, policy.KeyGrantFullControl:
		return c.header(q.op.takesACL(), key, nil)
	case policy.KeySSE, policy.KeySSEKMSKeyID:
		return c.encryption(key)
	case policy.KeyStorageClass:
		return c.header(objectCreations.includes(&q.op.operation), key, strings.ToUpper)
	case policy.KeyMetadataDirective:
		return c.header(q.op.name == "CopyObject", key, strings.ToUpper)
	case policy.KeyObjectOwnership:
		return c.header(q.op.name == "CreateBucket", key, nil)
	case policy.KeyIfMatch, policy.KeyIfNoneMatch:
		return c.condition(key)
	case policy.KeyObjectCreation:
		if !q.op.storesObject() {
			return nil, nil
		}
		return c.one(strconv.FormatBool(q.op.ifs || q.op.name == "PostObject"))
	case policy.KeyCopySource:
		if !copyRequests.includes(&q.op.operation) {
			return nil, nil
		}
		source, _, err := q.copySource()
		return []string{source.bucket + "/" + source.key}, err
	case policy.KeyLocationConstraint:
		if q.op.name != "CreateBucket" {
			return nil, nil
		}
		location, err := q.bucketLocation()
		if err != nil {
			return nil, err
		}
		return c.one(strings.ToLower(location))
	case policy.KeyLockMode, policy.KeyLockRetainUntil, policy.KeyLockRemainingDays, policy.KeyLockLegalHold:
		lock, err := q.requestLock()
		if err != nil {
			return nil, err
		}
		return c.one(lockKey(key, lock, q.h.now()))
	}
	return c.newTags(key)
}

// encryption returns a key of server-side encryption. Parts and completions need not repeat their
// upload's headers and cannot change its encryption, so the upload supplies their values.
func (c *conditionKeys) encryption(key string) ([]string, error) {
	op := c.q.op
	switch {
	case c.own && op.storesObject() && op.query == "uploadId":
		return c.uploadEncryption(key)
	case key == policy.KeySSE:
		return c.header(op.storesObject(), key, canonicalSSEAlgorithm)
	case key == policy.KeySSEKMSKeyID:
		return c.header(op.storesObject(), key, policy.KMSKeyName)
	}
	return c.header(c.q.key != "" || op.name == opBatchGet, key, canonicalSSEAlgorithm)
}

func (c *conditionKeys) uploadEncryption(key string) ([]string, error) {
	stored, err := c.q.uploadEncryption()
	switch e := cmp.Or(c.upload, stored); {
	case err != nil:
		return nil, err
	case key == policy.KeySSE:
		return c.one(sseAlgorithm(e.Mode))
	case key == policy.KeySSEKMSKeyID && e.Mode == metadata.SSEKMS:
		return c.one(e.KeyName)
	case key == policy.KeySSECustomerAlgorithm && e.Mode == metadata.SSEC:
		return c.one(algorithmAES)
	}
	return nil, nil
}

// one returns a key's only value, or none if it is empty.
func (c *conditionKeys) one(value string) ([]string, error) {
	if value == "" {
		return nil, nil
	}
	c.values = append(c.values, value)
	return slices.Clip(c.values[len(c.values)-1:]), nil
}

// known is one for a value that may be unknown.
func (c *conditionKeys) known(value string, err error) ([]string, error) {
	if err != nil {
		return nil, err
	}
	return c.one(value)
}

// header returns the header that a key is named after. applies says that the operation honours or refuses it. normalize,
// unless nil, undoes the spellings that the handler treats alike.
func (c *conditionKeys) header(applies bool, key string, normalize func(string) string) ([]string, error) {
	if !applies {
		return nil, nil
	}
	name := strings.TrimPrefix(key, "s3:")
	values := c.q.r.Header.Values(name)
	switch {
	case len(values) == 0:
		return nil, nil
	case len(values) > 1:
		return nil, apierr.Errorf(apierr.InvalidArgument, "The header %s is given %d times.", name, len(values))
	case normalize != nil:
		return c.one(normalize(values[0]))
	}
	return c.one(values[0])
}

// condition returns the ETags of a conditional write, without quotes. AWS accepts only * in If-None-Match, so policies
// take that key's presence to mean that nothing is overwritten. A list of ETags therefore gives it no value.
func (c *conditionKeys) condition(key string) ([]string, error) {
	if !c.q.op.ifs {
		return nil, nil
	}
	pre, err := precondition(c.q.r.Header)
	switch {
	case key == policy.KeyIfMatch:
		return pre.IfMatch, err
	case pre.IfNoneMatchAny:
		return c.one("*")
	}
	return nil, err
}

// listParam returns a parameter of a listing. An empty prefix or delimiter is a value, as in AWS.
func (c *conditionKeys) listParam(name string) ([]string, error) {
	q := c.q
	if q.op.level != onBucket || !slices.Contains(q.op.known, name) || !q.query.Has(name) {
		return nil, nil
	}
	if name != "max-keys" {
		return []string{q.query.Get(name)}, nil
	}
	if q.query.Get(name) == "" {
		return nil, nil
	}
	n, err := q.intParam(name, 0, metadata.MaxListKeys)
	return []string{itoa(int64(n))}, err
}

func (c *conditionKeys) existingTag(name string) ([]string, error) {
	if c.tags == nil {
		return nil, nil
	}
	if !c.tags.known {
		if err := c.lookUpTags(); err != nil {
			return nil, err
		}
	}
	c.tags.used = true
	return tagValue(c.tags.pairs, name), nil
}

func (c *conditionKeys) lookUpTags() error {
	if c.tags.deferred {
		return errTagsDeferred
	}
	var id metadata.VersionID
	if c.version != "" {
		var err error
		if id, err = parseVersionID(c.version); err != nil {
			c.tags.known = true // no version has this ID
			return nil          //nolint:nilerr // the handler reports it, if the caller may know
		}
	}
	obj, err := c.q.openVersion(c.bucket, c.key, id, false, metadata.PartSelection{By: metadata.SelectNone})
	if err == nil {
		obj.Close()
		c.tags.version, c.tags.pairs = obj.ID, obj.Tags
	} else if !isAbsent(err) {
		return err
	}
	c.tags.known = true
	return nil
}

// isAbsent reports whether a lookup has established that there is no such object.
func isAbsent(err error) bool {
	return slices.Contains([]oerr.Kind{oerr.NoSuchBucket, oerr.NoSuchKey, oerr.NoSuchVersion, oerr.IsDeleteMarker}, oerr.KindOf(err))
}

// newTags returns the keys for the tags that an object gets. It is the last case of Values, so any other key is an error.
func (c *conditionKeys) newTags(key string) ([]string, error) {
	name, single := strings.CutPrefix(key, policy.KeyRequestObjectTag)
	if !single && key != policy.KeyRequestObjectTagKeys {
		return nil, oerr.Errorf("s3.condition", oerr.Internal, "condition key %s is not supplied", key)
	}
	tags := c.inherited
	if tags == nil && c.key != "" {
		var err error
		if tags, err = c.q.requestTags(); err != nil {
			return nil, err
		}
	}
	if single {
		return tagValue(tags, name), nil
	}
	var names []string
	for _, tag := range tags {
		names = append(names, tag.Name)
	}
	return names, nil
}

func tagValue(tags []metadata.Pair, name string) (values []string) {
	for _, tag := range tags {
		if policy.MatchesTag(name, tag.Name) {
			values = append(values, tag.Value)
		}
	}
	return values
}

func lockKey(key string, lock metadata.Lock, now time.Time) string {
	until := lock.Retention.Until
	switch {
	case key == policy.KeyLockLegalHold:
		return legalHoldName(lock.Hold)
	case lock.Retention.Mode == metadata.NoRetention:
		return ""
	case key == policy.KeyLockMode:
		return retentionModeName(lock.Retention.Mode)
	case key == policy.KeyLockRetainUntil:
		return time.UnixMilli(until).UTC().Format(time.RFC3339Nano)
	}
	const dayMillis = 24 * 60 * 60 * 1000
	return itoa((until - now.UnixMilli() + dayMillis - 1) / dayMillis) // rounded up, so that a maximum holds
}

// signatureKey returns a key that describes the signature, or "" for an anonymous request.
func (q *request) signatureKey(key string) string {
	if q.anonymous() {
		return ""
	}
	authType, signed := "REST-HEADER", ""
	if q.op.name == "PostObject" {
		authType, signed = http.MethodPost, q.r.Header.Get("X-Amz-Date")
	} else if q.grant.Presigned {
		authType, signed = "REST-QUERY-STRING", q.query.Get("X-Amz-Date")
	}
	switch {
	case key == policy.KeyAuthType:
		return authType
	case key == policy.KeySignatureVersion && q.grant.SigV2:
		return "AWS"
	case key == policy.KeySignatureVersion:
		return "AWS4-HMAC-SHA256"
	case key == policy.KeyContentSHA256:
		return q.payloadHash()
	case authType == "REST-HEADER": // as in AWS, only URLs and forms have an age
		return ""
	}
	at, err := time.Parse("20060102T150405Z", signed)
	// Version 2 signs no time, and a form may be dated in the future. Neither must pass a limit.
	if err != nil || q.grant.SigV2 || at.Sub(q.start) > auth.MaxSkew {
		return itoa(math.MaxInt64)
	}
	return itoa(max(0, q.start.Sub(at).Milliseconds()))
}

// payloadHash is the x-amz-content-sha256 that the signature was verified with, whether or not the request has that header.
func (q *request) payloadHash() string {
	switch q.grant.Mode {
	case auth.Literal:
		return hex.EncodeToString(q.grant.SHA256[:])
	case auth.Unsigned:
		return "UNSIGNED-PAYLOAD"
	default:
		return q.r.Header.Get("X-Amz-Content-Sha256")
	}
}
