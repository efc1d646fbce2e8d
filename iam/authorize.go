package iam

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"objstore/cluster"
	"objstore/iam/policy"
	"objstore/internal/edge/bucketpin"
	"objstore/internal/oerr"
)

// Request is one action that a caller wants to perform.
type Request struct {
	Action      string
	Bucket, Key string // as in policy.Request
	// Context has the condition keys of the request. Authorize adds those of the caller, the bucket and the time. It may be nil.
	Context policy.Context
	// Arrived is the result of time.Now when the client's request arrived; zero is now. Authorize reads group 0 before a
	// denial, unless a read has started since then. Set it so that all denials of one request share one read.
	Arrived time.Time
	// Optional marks an action whose denial only omits something from a response. Such a denial costs no read.
	Optional bool
	// Creating marks the actions of a CreateBucket request. If the bucket does not exist, its owner is the caller.
	Creating bool
	// Survey marks a question that ListBuckets asks about every bucket. It leaves out what a public
	// bucket policy allows. A bucket policy that takes too much work counts as a Deny, which its
	// author could have written as well.
	Survey bool
	// Implied marks an action that needs no Allow, because the caller was allowed another that gives
	// the same. A Deny still refuses it.
	Implied bool
	// OverRDMA asks whether the body of an allowed request may travel in plaintext. The request is
	// decided as if it used plain HTTP, unless the bucket's policy allows objstore:UseRDMA by name.
	// That Allow stands in for the bucket's decision, but every other policy's Deny still holds.
	OverRDMA bool
	// Budget is shared by all decisions of one client request. With nil, this one has its own.
	Budget *policy.Budget

	deleted bool // Bucket is gone, and counts as the caller's; another may have its name
}

// ErrNoAllow is the cause of a denial for lack of an Allow. A session policy may have a Deny as well.
var ErrNoAllow = errors.New("nothing allows the action")

// noAllow is ErrNoAllow with its details. ListBuckets discards many, so the text is built late.
type noAllow struct{ what, action string }

func (e noAllow) Error() string { return "no " + e.what + " allows " + e.action }
func (e noAllow) Unwrap() error { return ErrNoAllow }

// Authorize is the one place that decides on access. It returns nil, PermissionDenied with the reason, or another kind
// if the decision is unknown. It does not report whether the bucket exists.
func (a *Authority) Authorize(ctx context.Context, who *Identity, req *Request) error {
	diagnosis := allowedWhenStale(who, req.Action)
	if err := a.refresh(ctx, req.Optional || diagnosis); err != nil && !diagnosis {
		return err
	}
	since := time.Duration(never)
	if !req.Arrived.IsZero() {
		since = req.Arrived.Sub(a.fresh.origin)
	}
	// This is read before the view, which is then at least as recent.
	confirmed := since != never && a.fresh.confirmedAfter(since)
	v := a.cfg.Source.View()
	denial := a.decideAndPin(ctx, v, who, req)
	if denial == nil || confirmed || req.Optional || !oerr.Is(denial, oerr.PermissionDenied) {
		return denial
	}
	// The right may just have been granted through another node.
	if since == never {
		since = a.fresh.now()
	}
	var places limiter
	if who == nil {
		places = a.anonymous
	}
	switch err := a.confirm(ctx, places, since); {
	case who == nil && oerr.Is(err, oerr.Busy):
		return denial
	case err != nil:
		return err
	}
	if next := a.cfg.Source.View(); next != v {
		return a.decideAndPin(ctx, next, who, req)
	}
	return denial
}

// allowedWhenStale lets root diagnose a node that is cut off. The key may have been revoked, so this excludes join tokens,
// backups and changes of identities: they would succeed if group 0 returned during the request.
func allowedWhenStale(who *Identity, action string) bool {
	name, isAdmin := strings.CutPrefix(action, "admin:")
	return isAdmin && who != nil && who.Root && !who.Temporary &&
		!slices.ContainsFunc([]string{"Create", "Update", "Delete", "Put"}, func(verb string) bool { return strings.HasPrefix(name, verb) })
}

// decideAndPin ties an allowed request to the bucket that the decision was about. Root has the same rights in a new
// bucket of that name, so its requests may go on there.
func (a *Authority) decideAndPin(ctx context.Context, v *cluster.View, who *Identity, req *Request) error {
	askedSender, err := a.decideLeg(v, who, req, leg{})
	if err == nil && askedSender {
		err = a.decideClaim(ctx, v, who, req)
	}
	if err == nil && !req.Creating && !req.Optional && (who == nil || !who.Root || who.Temporary) {
		if b := v.Buckets[req.Bucket]; b != nil {
			bucketpin.Pin(ctx, b.Name, b.ID)
		}
	}
	return err
}

// decide is Authorize for one view, and for a request that has no connection.
func (a *Authority) decide(v *cluster.View, who *Identity, req *Request) error {
	_, err := a.decideLeg(v, who, req, leg{})
	return err
}

// decideLeg makes one decision. It also reports whether that depended on the address or transport.
func (a *Authority) decideLeg(v *cluster.View, who *Identity, req *Request, l leg) (askedSender bool, err error) {
	var user *cluster.User
	if who != nil {
		var valid bool
		if user, valid = a.resolve(v, who.key); !valid {
			return false, oerr.E("iam.authorize", oerr.PermissionDenied, ErrUnknownKey)
		}
	}
	e := a.evaluations.get(a, v, who, req)
	defer a.evaluations.put(e)
	e.leg = l
	e.applyAll(user)
	if e.err == nil && e.byGrantAlone {
		e.requireUnversioned(user)
	}
	return e.askedSender, e.err
}

// applyAll applies everything that has a say in the action. user is nil for root and anonymous callers.
func (e *evaluation) applyAll(user *cluster.User) {
	who, action := e.who, e.request.Action
	e.applyBucketPolicy()
	switch {
	case who == nil:
		e.allowed = e.allowed && action != policy.ActionUseRDMA
	case user == nil:
		e.allowed = true // root
	default:
		e.allowed = e.allowed || action == policy.ActionAssumeRole || action == policy.ActionUseRDMA
		e.applyUser(user)
	}
	e.requireAllow("policy or grant")
	// The caller writes its session policy. So that is evaluated only after the user's Allow, or its
	// cost would reveal the tags of objects that the user may not read.
	if who != nil && who.session != nil {
		e.applySession(who.session)
	}
}

// requireUnversioned keeps a grant from leading around a Deny.
//
// Whoever denies s3:GetObject means to hide the object, but every object can also be read by its
// version, which is another action. The author of a policy chooses whether to allow that one. A
// grant, read-only and read-write include it unasked.
//
// Invariant: these three allow an action on versions only where its plain form is not denied.
func (e *evaluation) requireUnversioned(user *cluster.User) {
	action := unversionedAction(e.request.Action)
	e.request.Action = action
	e.implied, e.unversioned = true, true
	e.applyAll(user)
	if e.err != nil {
		e.err = advise(e.err, "A bucket grant, read-only and read-write do not allow this where "+action+
			" is denied. Remove that Deny, or allow the action in a policy of your own.")
	}
}

// evaluation is one decision in progress. It is also the policy.Context of that decision (context.go).
type evaluation struct {
	authority *Authority
	view      *cluster.View
	who       *Identity
	bucket    *cluster.Bucket // nil if there is none
	creating  bool
	implied   bool
	budget    policy.Budget // unless the request has one
	request   policy.Request
	outer     policy.Context // the request's own keys; may be nil
	values    [contextKeys]string

	leg         leg  // what replaces the keys of the connection
	overRDMA    bool // as in Request
	unversioned bool // the action is now the plain form of the request's own

	allowed      bool  // something has allowed the action
	granted      bool  // a grant, read-only or read-write would allow this action on versions
	byGrantAlone bool  // nothing else has allowed it, for the user or for the session
	askedSender  bool  // a policy has asked for the address or the transport
	err          error // the first denial or failure, which is final
}

func (e *evaluation) fail(err error) {
	if e.err == nil {
		e.err = err
	}
}

func (e *evaluation) deny(format string, args ...any) {
	e.fail(oerr.Errorf("iam.authorize", oerr.PermissionDenied, format, args...))
}

func (e *evaluation) requireAllow(what string) {
	switch {
	case e.allowed || e.implied || e.err != nil:
	case e.granted:
		e.byGrantAlone = true
	default:
		e.err = oerr.E("iam.authorize", oerr.PermissionDenied, noAllow{what, e.request.Action})
	}
	e.granted = false
}

// grant allows the action in the name of a grant, read-only or read-write.
func (e *evaluation) grant() {
	if unversionedAction(e.request.Action) == "" {
		e.allowed = true
	} else {
		e.granted = true
	}
}

// apply evaluates one policy. kind and name describe it in a denial.
func (e *evaluation) apply(p compiled, kind, name string) {
	if e.err != nil {
		return
	}
	if p.err != nil { // it may have a Deny, so nothing is allowed without it
		e.fail(oerr.Errorf("iam.authorize", oerr.Internal, "%s %s cannot be read, and must be replaced: %s", kind, name, oerr.Message(p.err)))
		return
	}
	switch decision, err := p.policy.Evaluate(&e.request); {
	case err != nil:
		e.fail(err)
	case decision == policy.Deny:
		e.deny("%s %s denies %s", kind, name, e.request.Action)
	case decision == policy.Allow && p.isGrant:
		e.grant()
	case decision == policy.Allow:
		e.allowed = true
	}
}

func (e *evaluation) applyBucketPolicy() {
	action := e.request.Action
	if e.bucket == nil || (!strings.HasPrefix(action, "s3:") && action != policy.ActionUseRDMA) {
		return
	}
	access := e.view.Access[e.bucket.ID]
	if access == nil || access.Policy == "" {
		return
	}
	// No bucket policy can lock root out of the policy calls, or open them to anonymous callers.
	if (e.who == nil || e.who.Root) && (action == "s3:GetBucketPolicy" || action == "s3:PutBucketPolicy" || action == "s3:DeleteBucketPolicy") {
		return
	}
	if e.who == nil && access.Public && access.Block != nil && access.Block.RestrictPublicBuckets {
		e.deny("bucket %s has RestrictPublicBuckets set", e.bucket.Name)
		return
	}
	p := compile(&e.authority.bucketPolicies, e.bucket.ID, string(access.Policy), policy.Bucket, e.bucket.Name)
	if e.overRDMA && e.bucketAllowsRDMA(p) {
		e.allowed = true
		return
	}
	e.apply(p, "the policy of bucket", e.bucket.Name)
	if e.request.Survey && errors.Is(e.err, policy.ErrTooMuchWork) {
		e.err = nil
		e.deny("the policy of bucket %s takes too much work", e.bucket.Name)
	}
	if e.request.Survey && access.Public {
		e.allowed = false
	}
}

// applyUser applies the rights of a user and of its groups.
func (e *evaluation) applyUser(user *cluster.User) {
	e.applyRights(user.Rights)
	for _, name := range user.Groups {
		if g := e.view.UserGroups[name]; g != nil {
			e.applyRights(g.Rights)
		} else {
			e.fail(oerr.Errorf("iam.authorize", oerr.Internal, "group %s of user %s is missing", name, user.Name))
		}
	}
}

func (e *evaluation) applyRights(r cluster.Rights) {
	for _, name := range r.Policies {
		e.applyNamed("policy", name, policyDocument(e.view, name))
	}
	if e.allowed || len(r.Grants) == 0 {
		return
	}
	if needsWrite, ok := e.authority.grantActions[e.request.Action]; ok {
		g, granted := r.GrantFor(e.request.Bucket)
		if (granted && (g.Write || !needsWrite)) || e.request.Action == "s3:ListAllMyBuckets" {
			e.grant()
		}
	}
}

// applyNamed applies a stored or built-in policy.
func (e *evaluation) applyNamed(kind, name, document string) {
	p := compile(&e.authority.policies, name, document, policy.Identity, "")
	p.isGrant = (name == "read-only" || name == "read-write") && e.view.Policies[name] == nil
	e.apply(p, kind, name)
}

// applySession requires an Allow from the session policies too, if there are any.
func (e *evaluation) applySession(s *session) {
	if s.inline == nil && len(s.policyNames) == 0 {
		return
	}
	e.allowed = e.request.Action == policy.ActionUseRDMA
	if s.inline != nil {
		e.apply(compiled{policy: s.inline}, "the inline", "session policy")
	}
	for _, name := range s.policyNames {
		document := policyDocument(e.view, name)
		if document == "" { // it may have had a Deny
			e.deny("session policy %s has been deleted", name)
			return
		}
		e.applyNamed("session policy", name, document)
	}
	e.requireAllow("session policy")
}

// compiled is a document and the result of parsing it.
type compiled struct {
	document string
	policy   *policy.Policy
	err      error
	isGrant  bool // it is the built-in read-only or read-write
}

// compile parses a stored document, unless the cache has the same text under that key.
func compile[K comparable](c *cache[K, compiled], key K, document string, kind policy.Kind, bucket string) compiled {
	p, ok := c.get(key)
	if !ok || p.document != document {
		p.document = document
		p.policy, p.err = policy.Parse([]byte(document), kind, bucket)
		c.put(key, p, len(document))
	}
	return p
}
