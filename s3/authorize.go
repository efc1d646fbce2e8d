package s3

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"objstore/iam"
	"objstore/iam/policy"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/s3/apierr"
)

// This file decides which actions a request needs. docs/authentication.md lists them for users.

// accessState holds what authorization has learned about a request.
type accessState struct {
	arrived    time.Time  // by the real clock, which Deps.Now need not be
	authorized bool       // authorizeRequest has passed, so the handler may run
	bypass     bool       // the caller asked to bypass governance retention and may
	subject    permission // the operation's own action, or for a copy the read of its source
	tags       objectTags // of the subject's object
	denials    denials
	budget     policy.Budget
	document   *auditedBody // nil unless the body configures a bucket
	owner      *bucketOwner // of the request's bucket, once a response has needed it

	upload *metadata.Encryption // see uploadEncryption
	rule   *iam.RuleKeys        // nil unless a LocalReader asks

	askedTransport atomic.Bool // a policy has a condition on the use of TLS
	requiresTLS    bool        // the body must not move by RDMA

	statedTime int64 // that the write states and may state, in Unix milliseconds, or zero
}

// requireAuthorization wraps a handler so that it cannot run for a request that authorizeRequest has not passed.
func requireAuthorization(handle func(*request) error) func(*request) error {
	return func(q *request) error {
		if !q.access.authorized {
			return oerr.Errorf("s3.authorize", oerr.Internal, "%s was not authorized before its handler", q.opName())
		}
		return q.hideMissingKey(handle(q))
	}
}

// authorizeRequest authorizes everything that the operation and its headers ask for. No handler runs before it.
func (q *request) authorizeRequest() error {
	if q.anonymous() {
		if err := q.checkAnonymous(); err != nil {
			return err
		}
	}
	if err := q.authorizeActions(); err != nil {
		return err
	}
	if err := q.authorizeStatedTime(); err != nil {
		return err
	}
	if err := q.checkExpectedOwners(); err != nil {
		return err
	}
	if err := q.checkACLHeaders(); err != nil {
		return err
	}
	q.access.authorized = true
	return nil
}

// authorizeAgain repeats the decision after a body has been read. A client can delay its body for minutes, and by then
// it may have lost its rights.
func (q *request) authorizeAgain() error {
	if q.body == nil || !q.access.authorized {
		return nil
	}
	q.access.tags = objectTags{}
	return q.authorizeRequest()
}

func (q *request) authorizeActions() error {
	if q.op.keysInBody() {
		return nil // the handler decides for each key
	}
	own := q.ownPermission(q.op.action)
	if q.op.level == onObject && !q.op.storesObject() && q.op.name != "DeleteObject" && q.op.query != "uploadId" {
		own.tags = &q.access.tags // as in AWS, the tags of an object do not govern overwriting or deleting it
	}
	q.access.subject = own
	if err := q.authorizeSubject(); err != nil {
		return err
	}
	switch q.op.name {
	case "CreateBucket":
		if q.wantsObjectLock() {
			return q.requireAll(own, "s3:PutBucketObjectLockConfiguration", "s3:PutBucketVersioning")
		}
	case "DeleteObject", "PutObjectRetention":
		var err error
		if q.access.bypass, err = q.mayBypass(own); err != nil {
			return err
		}
	}
	if objectCreations.includes(&q.op.operation) {
		if err := q.authorizeAttributes(own); err != nil {
			return err
		}
	}
	if q.op.ifs && q.comparesETag() {
		if err := q.authorizeETag(q.key); err != nil {
			return err
		}
	}
	if copyRequests.includes(&q.op.operation) {
		return q.authorizeSource()
	}
	return q.authorizeRDMA(own)
}

// authorizeRDMA authorizes the request's token, if it has one, for the body of an action that is
// allowed. If the policies would refuse that action over plain HTTP, the request is to be declined.
func (q *request) authorizeRDMA(p permission) error {
	if !q.hasRDMAToken() { // other protocols are always declined
		return nil
	}
	if err := q.requireAll(p, policy.ActionUseRDMA); err != nil || !q.access.askedTransport.Load() {
		return err
	}
	p.overRDMA, p.optional = true, true
	err := q.decideFully(p)
	if oerr.Is(err, oerr.PermissionDenied) {
		q.access.requiresTLS = true
		return nil
	}
	return err
}

// ownPermission is an action on the request's own bucket or object, and on the version that the operation reads from the query.
func (q *request) ownPermission(action string) permission {
	p := permission{target: q.target, own: true}
	if slices.Contains(q.op.known, "versionId") {
		p.version = q.query.Get("versionId")
	}
	return p.with(action)
}

// authorizeSubject makes the decisions that may depend on accessState.tags.
func (q *request) authorizeSubject() error {
	if err := q.require(q.access.subject); err != nil || q.op.name != "GetObjectAttributes" {
		return err
	}
	return q.requireAll(q.access.subject, "s3:GetObject")
}

func (q *request) authorizeSource() error {
	source, id, err := q.copySource()
	if err != nil {
		return err
	}
	q.access.subject = permission{target: source, version: id.String(), tags: &q.access.tags}.with("s3:GetObject")
	return q.authorizeSubject()
}

// authorizeAttributes authorizes the tags and the lock of a new object.
func (q *request) authorizeAttributes(own permission) error {
	tags, err := q.requestTags()
	if err != nil {
		return err
	}
	lock, err := q.requestLock()
	if err != nil {
		return err
	}
	var actions []string
	if len(tags) > 0 {
		actions = append(actions, "s3:PutObjectTagging")
	}
	if lock.Retention.Mode != metadata.NoRetention {
		actions = append(actions, "s3:PutObjectRetention")
	}
	if lock.Hold == metadata.HoldOn {
		actions = append(actions, "s3:PutObjectLegalHold")
	}
	return q.requireAll(own, actions...)
}

// comparesETag reports whether a write has a condition whose result tells the caller about the existing object's content.
func (q *request) comparesETag() bool {
	pre, err := precondition(q.r.Header)
	return err == nil && (len(pre.IfNoneMatch) > 0 || (len(pre.IfMatch) > 0 && pre.IfMatch[0] != "*"))
}

// authorizeETag authorizes a condition on the ETag of a key. It is safe for concurrent use.
func (q *request) authorizeETag(key string) error {
	return q.require(permission{action: "s3:GetObject", target: target{q.bucket, key}, tags: &objectTags{}})
}

// authorizeDelete authorizes one key of DeleteObjects. It reports whether the caller asked to bypass governance
// retention and may. It is safe for concurrent use.
func (q *request) authorizeDelete(key string, id metadata.VersionID) (bypass bool, err error) {
	p := deletePermission(q.bucket, key, id)
	if err := q.require(p); err != nil {
		return false, err
	}
	return q.mayBypass(p)
}

func deletePermission(bucket, key string, id metadata.VersionID) permission {
	return permission{target: target{bucket, key}, version: id.String()}.with("s3:DeleteObject")
}

// mayBypass does not fail a request that lacks the right, because clients send the header for unlocked objects too.
func (q *request) mayBypass(p permission) (bool, error) {
	if !strings.EqualFold(q.r.Header.Get("X-Amz-Bypass-Governance-Retention"), "true") {
		return false, nil
	}
	return q.may(p.with("s3:BypassGovernanceRetention"))
}

// authorizeOpened checks a version that a handler opened, or that a copy reads. If the decision depended on other tags,
// it decides again.
func (q *request) authorizeOpened(_ string, v *metadata.Version) error {
	tags := &q.access.tags
	stale := tags.used && !slices.Equal(tags.pairs, v.Tags)
	tags.known = true
	tags.pairs = v.Tags
	tags.version = v.ID
	if stale {
		if err := q.authorizeSubject(); err != nil {
			return err
		}
		if err := q.authorizeRDMA(q.access.subject); err != nil {
			return err
		}
		if q.access.bypass {
			var err error
			if q.access.bypass, err = q.mayBypass(q.access.subject); err != nil {
				return err
			}
		}
	}
	if q.op.name != "CopyObject" || len(v.Tags) == 0 || strings.EqualFold(q.r.Header.Get("X-Amz-Tagging-Directive"), "REPLACE") {
		return nil
	}
	if err := q.requireAll(q.access.subject, "s3:GetObjectTagging"); err != nil {
		return err
	}
	return q.requireAll(permission{target: q.target, own: true, inherited: v.Tags}, "s3:PutObject", "s3:PutObjectTagging")
}

// authorizedVersion returns the Version.ID whose tags the decision depended on, or zero.
func (q *request) authorizedVersion() ident.ID {
	switch tags := &q.access.tags; {
	case !tags.used:
		return ident.ID{}
	case tags.version.IsZero():
		return ident.New() // there was no object, so none that appears later may match
	default:
		return tags.version
	}
}

// mayAlso reports whether the caller may perform another action on the request's object. A refusal is not audited.
func (q *request) mayAlso(action string) bool {
	p := q.access.subject.with(action)
	p.optional = true
	allowed, _ := q.may(p) // unknown is not allowed
	return allowed
}

// authorizeService authorizes an action without a resource, such as sts:AssumeRole.
func (q *request) authorizeService(action string) error {
	return q.require(permission{action: action})
}

// hideMissingKey turns a handler's 404 for an object into 403, unless the caller could list the key.
func (q *request) hideMissingKey(err error) error {
	if err == nil || q.op.level != onObject {
		return err
	}
	return q.hideMissing(q.access.subject.target, err)
}

// hideMissing is hideMissingKey for an error about any object.
func (q *request) hideMissing(subject target, err error) error {
	code := apierr.From(err).Code
	if code != apierr.NoSuchKey && code != apierr.NoSuchVersion {
		return err
	}
	list := permission{action: "s3:ListBucket", bucket: subject.bucket, prefix: subject.key}
	if code == apierr.NoSuchVersion {
		if allowed, _ := q.may(list.with("s3:ListBucketVersions")); allowed {
			return err
		}
	}
	denied := q.require(list)
	switch {
	case denied == nil:
		return err
	case apierr.From(denied).Code == apierr.AccessDenied:
		return apierr.New(apierr.AccessDenied)
	}
	return denied
}

// permission is one action on one resource, with what its condition keys need.
type permission struct {
	action string
	target
	version string // as the client names it; "" is the current version

	own       bool            // the resource is the request's own, so the request's headers and parameters describe it
	tags      *objectTags     // nil if s3:ExistingObjectTag does not apply
	inherited []metadata.Pair // the tags that a copy takes from its source
	prefix    string          // s3:prefix, when asking whether a key could be listed
	optional  bool            // as in iam.Request
	implied   bool            // as in iam.Request
	overRDMA  bool            // as in iam.Request

	upload *metadata.Encryption // stands in for that of the upload; see reconsiderUpload
}

// with returns the permission for another action on the same resource, in its form for versions if p names one.
func (p permission) with(action string) permission {
	p.action = action
	if p.version == "" {
		return p
	}
	switch action {
	case "s3:GetObject", "s3:GetObjectAcl", "s3:GetObjectAttributes", "s3:GetObjectTagging", "s3:PutObjectAcl",
		"s3:PutObjectTagging", "s3:DeleteObject", "s3:DeleteObjectTagging":
		p.action = strings.Replace(action, "Object", "ObjectVersion", 1)
	}
	return p
}

// decide asks the Authority.
func (q *request) decide(p *permission) error {
	if q.access.authorized && q.ctx().Err() != nil { // a handler may have thousands more to ask
		return q.ctx().Err()
	}
	c, ok := q.h.keysPool.Get().(*conditionKeys)
	if !ok {
		c = new(conditionKeys)
	}
	defer func() {
		clear(c.values)
		*c = conditionKeys{values: c.values[:0]}
		q.h.keysPool.Put(c)
	}()
	c.q, c.permission = q, *p
	c.request = iam.Request{Action: p.action, Bucket: p.bucket, Key: p.key, Context: c, Creating: q.op.name == "CreateBucket",
		Arrived: q.access.arrived, Optional: p.optional, Implied: p.implied, OverRDMA: p.overRDMA,
		Survey: q.op.name == "ListBuckets", Budget: &q.access.budget}
	if q.batch != nil {
		return q.batch.decideEntry(&c.request)
	}
	return q.h.deps.Authority.Authorize(q.ctx(), q.grant.Identity, &c.request)
}

// may reports whether the caller has a permission that the request can do without.
func (q *request) may(p permission) (bool, error) {
	err := q.decide(&p)
	if errors.Is(err, policy.ErrTooMuchWork) { // unknown, so no reason to shorten an answer
		return false, tooMuchWork()
	}
	if oerr.Is(err, oerr.PermissionDenied) {
		return false, nil
	}
	return err == nil, err
}

// decideFully is decide, with the second chances that reads and parts of uploads get.
func (q *request) decideFully(p permission) error {
	err := q.decide(&p)
	if p.tags != nil && errors.Is(err, iam.ErrNoAllow) {
		err = q.reconsiderRead(p, err)
	}
	if p.own && q.access.upload != nil {
		err = q.reconsiderUpload(p, err)
	}
	return err
}

// require fails unless the caller has a permission. As in AWS, a missing bucket is 404 for everyone.
func (q *request) require(p permission) error {
	err := q.decideFully(p)
	if !oerr.Is(err, oerr.PermissionDenied) {
		return err
	}
	// Authorize has confirmed this node's copy before the denial.
	if p.bucket != "" && q.op.name != "CreateBucket" && q.h.deps.Authority.CachedBucket(p.bucket) == nil {
		return apierr.New(apierr.NoSuchBucket)
	}
	q.access.denials.add(&p, err)
	if errors.Is(err, policy.ErrTooMuchWork) {
		return tooMuchWork()
	}
	advice := ""
	if advised, ok := errors.AsType[*iam.AdvisedError](err); ok {
		advice = " " + advised.Advice
	}
	switch {
	case q.anonymous() && advice == "":
		return apierr.New(apierr.AccessDenied)
	case q.anonymous():
		return apierr.Errorf(apierr.AccessDenied, "Access Denied.%s", advice)
	case q.access.rule != nil:
		read := &iam.Request{Action: p.action, Bucket: p.bucket, Key: p.key}
		return explainRule(q.access.rule.Explain(q.grant.Identity, read, err))
	}
	return apierr.Errorf(apierr.AccessDenied, "Access Denied: user %s is not allowed to perform %s on %s.%s", q.grant.Identity.Name, p.action, p.arn(), advice)
}

func tooMuchWork() error {
	cause := policy.ErrTooMuchWork
	return &apierr.Error{Code: apierr.AccessDenied, Detail: "Access Denied: " + cause.Error() + ".", Err: cause}
}

func (q *request) requireAll(p permission, actions ...string) error {
	for _, action := range actions {
		if err := q.require(p.with(action)); err != nil {
			return err
		}
	}
	return nil
}

// arn names the target as policies do.
func (t target) arn() string {
	switch t.level() {
	case onService:
		return "*"
	case onBucket:
		return "arn:aws:s3:::" + t.bucket
	default:
		return "arn:aws:s3:::" + t.bucket + "/" + t.key
	}
}

// storesObject reports whether the operation writes a new object or a part of one.
func (op *operation) storesObject() bool { return op.action == "s3:PutObject" }

// keysInBody reports whether the operation's body lists the objects that it is about.
func (op *operation) keysInBody() bool { return op.name == "DeleteObjects" || op.name == opBatchGet }
