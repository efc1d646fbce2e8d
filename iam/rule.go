package iam

import (
	"context"
	"errors"

	"objstore/cluster"
	"objstore/iam/policy"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

const ruleOp = "iam.rule"

// Rule is what one bucket sends to one target.
//
// A rule acts for its author long after the request that stored it, and policies can depend on that
// request: many deny everything from outside the company's network. So a rule keeps the request's
// address and scheme, and is always judged with those and with the author's current rights.
//
// Invariant: AdmitRule and RuleGuard.Check make the same decision. An accepted rule therefore
// delivers until a user, a policy, the target or the bucket's object lock changes, or a condition
// on the time ends.
type Rule struct {
	Author string // canonical ID
	Origin metadata.RuleOrigin
	Bucket string
	Target string

	Events []string // the prefixes whose changes are announced
	Copies []string // the prefixes whose versions are copied
	Locked bool     // the copies include retention and legal holds
}

// AdmitRule decides whether a caller may become a rule's author, and sets Author and Origin to what
// must be stored. who comes from Identity.From. The error is PermissionDenied with cause and fix.
func (a *Authority) AdmitRule(who *Identity, r *Rule) error {
	v := a.cfg.Source.View() // ResolveTarget has just confirmed it
	r.Author = who.ID
	r.Origin = who.origin
	// A session may have fewer rights than its user.
	if err := a.checkBucket(v, who, r, false); err != nil {
		return err
	}
	author, err := a.checkAuthor(v, r)
	if err != nil {
		return err
	}
	return a.checkBucket(v, author, r, false)
}

// RuleGuard decides whether one stored rule may deliver. It is not safe for concurrent use.
//
// A deleted bucket takes its policy and its owner along, but its last events are still due. So the
// guard's last decision about the bucket stands. Without one, as after an election, the author's own
// policies decide, as if the author had owned the bucket.
type RuleGuard struct {
	Authority *Authority

	judged  string // the author whom verdict is about, if any
	verdict error
}

// Check does I/O only before a refusal, or if this node's view is too old. The error is NoSuchEntity
// without the target, PermissionDenied with cause and fix, or another kind if the decision is unknown.
func (g *RuleGuard) Check(ctx context.Context, bucket ident.ID, r Rule) error {
	a := g.Authority
	if err := a.refresh(ctx, false); err != nil {
		return err
	}
	return a.checkView(ctx, func(v *cluster.View) error {
		author, err := a.checkAuthor(v, &r)
		switch b := v.ByID[bucket]; {
		case err != nil:
			if b != nil && g.verdict == nil { // the author may be losing the bucket as well
				g.judged = ""
			}
			return err
		case b != nil:
			r.Bucket = b.Name // a recovery can rename a bucket
			g.judged = r.Author
			g.verdict = a.checkBucket(v, author, &r, false)
		case g.judged != r.Author:
			return a.checkBucket(v, author, &r, true)
		}
		return g.verdict
	})
}

// HidesPrefix reports whether a rule may deliver, but could not with another prefix. It does no I/O.
func (a *Authority) HidesPrefix(bucket ident.ID, r Rule, prefix string) bool {
	v := a.cfg.Source.View()
	deleted := v.ByID[bucket] == nil
	author, err := a.checkAuthor(v, &r)
	if err != nil || a.checkBucket(v, author, &r, deleted) != nil {
		return deleted // otherwise the RuleGuard is about to hold all events
	}
	r.Events = []string{prefix}
	return a.checkBucket(v, author, &r, deleted) != nil
}

// checkAuthor returns a rule's author, if that user is enabled and may use the target.
func (a *Authority) checkAuthor(v *cluster.View, r *Rule) (*Identity, error) {
	if _, err := v.Target(r.Target); err != nil {
		return nil, err
	}
	author, err := a.identifyUser(v, r.Author)
	if err != nil {
		return nil, err
	}
	return author, a.mayUseTarget(v, author.From(r.Origin), r.Target)
}

// checkBucket decides on the rights that a rule needs in its bucket.
func (a *Authority) checkBucket(v *cluster.View, who *Identity, r *Rule, deleted bool) error {
	t, err := v.Target(r.Target)
	if err != nil {
		return err
	}
	var budget policy.Budget
	require := func(n need) error {
		keys := &RuleKeys{origin: r.Origin, use: forEvents}
		if len(r.Copies) > 0 {
			keys = CopyKeys(r.Origin, isHTTPS(t))
		}
		keys.prefix = n.prefix
		req := &Request{Action: n.action, Bucket: r.Bucket, Key: n.key, Implied: n.implied,
			Context: keys, Budget: &budget, deleted: deleted}
		return keys.Explain(who, req, a.decide(v, who, req))
	}
	for _, prefix := range r.Events {
		// A policy that only freezes the bucket's settings leaves the right to watch it.
		err := require(need{action: "s3:PutBucketNotification"})
		if err != nil && require(need{action: "s3:ListenBucketNotification", prefix: prefix}) != nil {
			return err
		}
		// Events name keys, so a Deny of listing applies as it does to a watch.
		if err := require(need{action: "s3:ListBucket", prefix: prefix, implied: true}); err != nil {
			return err
		}
	}
	for _, prefix := range r.Copies {
		for _, n := range copyNeeds(prefix+"*", r.Locked) {
			if err := require(n); err != nil {
				return err
			}
		}
	}
	return nil
}

// need is one action in a rule's bucket.
type need struct {
	action      string
	key, prefix string
	implied     bool // as in Request
}

// copyNeeds returns the reads with which replication copies a key.
func copyNeeds(key string, locked bool) []need {
	needs := []need{
		{action: "s3:ListBucketVersions", prefix: key},
		{action: "s3:GetBucketVersioning"},
		{action: "s3:GetBucketObjectLockConfiguration"},
		{action: "s3:GetObjectVersion", key: key},
		{action: "s3:GetObjectVersionTagging", key: key},
	}
	if locked {
		needs = append(needs, need{action: "s3:GetObjectRetention", key: key}, need{action: "s3:GetObjectLegalHold", key: key})
	}
	return needs
}

// Explain adds the conditions and the fix to the denial of a request that was decided with k.
// It returns other results unchanged.
func (k *RuleKeys) Explain(who *Identity, req *Request, err error) error {
	if !oerr.Is(err, oerr.PermissionDenied) {
		return err
	}
	resource := req.Bucket
	if req.Key != "" {
		resource += "/" + req.Key
	}
	fix := "change that policy"
	if errors.Is(err, ErrNoAllow) {
		fix = "allow it"
	}
	return oerr.Errorf(ruleOp, oerr.PermissionDenied, "user %s, the rule's author, needs %s on %.100q, but %s%s: %s, or %s",
		who.Name, req.Action, resource, oerr.Message(err), k.describe(), fix, k.advice())
}
