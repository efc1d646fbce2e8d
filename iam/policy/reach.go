package policy

import (
	"math"
	"reflect"
	"slices"
	"strings"
)

// Reach tells which statements of a policy concern one caller and one bucket. Evaluate decides one
// request, but comparing a user's rights in two clusters is about all requests that it could send.
// For example, an Allow for team-*/public/* reaches the bucket team-a, and not the bucket logs.
//
// Invariant: a statement that can decide a request of the caller to the bucket is in the result of
// Clauses. Others may be too.
type Reach struct {
	index index
}

// Clause is a statement of a policy.
type Clause struct {
	statement *statement
}

// NewReach prepares a policy for many questions. It leaves out the statements that concern no
// existing bucket, such as those for admin actions or for s3:CreateBucket alone, and those that
// allow nothing by themselves.
func NewReach(p *Policy) *Reach {
	actions := slices.DeleteFunc(Actions(), func(action string) bool {
		return !isS3(action) || action == "s3:CreateBucket" || action == "s3:ListAllMyBuckets"
	})
	statements := slices.DeleteFunc(slices.Clone(p.statements), func(s statement) bool {
		return s.onlyTagsUploads() || !slices.ContainsFunc(actions, func(action string) bool {
			return s.hasAction(new(math.MaxInt), appendLower(nil, action))
		})
	})
	return &Reach{newIndex(p.kind, statements)}
}

// onlyTagsUploads reports whether a statement only allows tags on an upload, which needs another
// Allow. Policies that were translated from MinIO's have one for all buckets.
func (s *statement) onlyTagsUploads() bool {
	requiresUpload := func(c condition) bool {
		return c.key == KeyObjectCreation && c.family == null && len(c.operands) == 1 && !c.operands[0].truth
	}
	return s.effect == Allow && !s.notAction && slices.Equal(s.actionNames, []string{"s3:PutObjectTagging"}) &&
		slices.ContainsFunc(s.conditions, requiresUpload)
}

// Clauses returns the statements with an effect that can match a request of a caller to a bucket.
// The context must answer ErrUnrecorded for each key whose value depends on the request.
func (r *Reach) Clauses(effect Decision, who Principal, bucket string, ctx Context) (clauses []Clause) {
	e := &evaluation{ctx: ctx, steps: math.MaxInt}
	var lists [4][]candidate
	for _, list := range r.index.appendCandidates(lists[:0], bucket) {
		for _, c := range list {
			s := c.statement
			if s.effect == effect && s.hasPrincipal(who) && c.mayCover(e, bucket) && s.conditionsMayHold(e) {
				clauses = append(clauses, Clause{s})
			}
		}
	}
	return clauses
}

// mayCover reports whether the resources can include the bucket or one of its objects.
func (c candidate) mayCover(e *evaluation, bucket string) bool {
	if s := c.statement; s.anyResource || s.notResource {
		return !s.anyResource || !s.notResource
	}
	return slices.ContainsFunc(c.resources, func(p pattern) bool {
		resolved, ok, err := p.resolve(e, nil)
		if err != nil {
			resolved = p
		} else if !ok {
			return false
		}
		start := ""
		for _, t := range resolved {
			if t.kind != literal {
				return strings.HasPrefix(start, bucket+"/") || strings.HasPrefix(bucket, start)
			}
			start += t.text
		}
		return strings.HasPrefix(start+"/", bucket+"/")
	})
}

func (s *statement) conditionsMayHold(e *evaluation) bool {
	for i := range s.conditions {
		if holds, err := s.conditions[i].holds(e, s.effect); !holds && err == nil {
			return false
		}
	}
	return true
}

// Equal reports whether two statements are the same apart from their Sid and their principals.
func (c Clause) Equal(other Clause) bool {
	a, b := c.statement, other.statement
	return a == b || (a.effect == b.effect && a.notAction == b.notAction &&
		a.anyResource == b.anyResource && a.notResource == b.notResource &&
		reflect.DeepEqual(a.actions, b.actions) && reflect.DeepEqual(a.resources, b.resources) &&
		reflect.DeepEqual(a.conditions, b.conditions))
}
