package iam

import (
	"cmp"
	"strconv"
	"sync"
	"time"

	"objstore/cluster"
	"objstore/iam/policy"
)

// evaluationPool recycles evaluations, which escape to the heap as a policy.Context.
type evaluationPool struct{ pool sync.Pool }

func (p *evaluationPool) get(a *Authority, v *cluster.View, who *Identity, req *Request) *evaluation {
	e, ok := p.pool.Get().(*evaluation)
	if !ok {
		e = new(evaluation)
	}
	e.authority = a
	e.view = v
	e.who = who
	e.bucket = v.Buckets[req.Bucket]
	e.outer = req.Context
	e.request = policy.Request{Action: req.Action, Bucket: req.Bucket, Key: req.Key, Context: e,
		Survey: req.Survey, Budget: cmp.Or(req.Budget, &e.budget)}
	e.creating, e.implied = req.Creating, req.Implied
	e.overRDMA = req.OverRDMA
	if req.deleted {
		e.bucket = nil
		e.creating = true
	}
	if who != nil {
		e.request.Principal = who.Principal
	}
	return e
}

func (p *evaluationPool) put(e *evaluation) {
	*e = evaluation{}
	p.pool.Put(e)
}

// Each condition key of the Authority has a slot in evaluation.values, so returning it allocates nothing.
const (
	keyUserID = iota
	keyUserName
	keyPrincipalType
	keyBucketOwner
	keyCurrentTime
	keyEpochTime
	keyPrincipalARN
	keySourceIP
	keySecureTransport
	contextKeys
)

// Values implements policy.Context. The request's own context cannot supply a key of the caller, the bucket or the time.
func (e *evaluation) Values(key string) ([]string, error) {
	caller := &e.request.Principal
	switch key {
	case policy.KeyUserID:
		if e.who == nil {
			return e.value(keyUserID, policy.AnonymousID), nil
		}
		return e.value(keyUserID, caller.ID), nil
	case policy.KeyUsername:
		return e.value(keyUserName, caller.Name), nil
	case policy.KeyPrincipalType:
		return e.value(keyPrincipalType, principalType(e.who)), nil
	case policy.KeyBucketOwner:
		if e.bucket != nil {
			return e.value(keyBucketOwner, ownerOf(e.bucket)), nil
		}
		if e.creating {
			return e.value(keyBucketOwner, caller.ID), nil
		}
		return nil, nil
	case policy.KeyPrincipalARN:
		return e.value(keyPrincipalARN, caller.ARN()), nil
	case policy.KeyCurrentTime:
		return e.value(keyCurrentTime, e.authority.cfg.Now().UTC().Format(time.RFC3339)), nil
	case policy.KeyEpochTime:
		return e.value(keyEpochTime, strconv.FormatInt(e.authority.cfg.Now().Unix(), 10)), nil
	case policy.KeySourceIP, policy.KeySecureTransport, policy.KeyTLSVersion:
		return e.senderValues(key)
	case policy.KeyVersionID:
		if e.unversioned {
			return nil, nil
		}
	}
	return e.outerValues(key)
}

func (e *evaluation) outerValues(key string) ([]string, error) {
	if e.outer == nil {
		return nil, nil
	}
	return e.outer.Values(key)
}

// value returns s as the only value of a key, or no value if s is empty.
func (e *evaluation) value(slot int, s string) []string {
	if s == "" {
		return nil
	}
	e.values[slot] = s
	return e.values[slot : slot+1 : slot+1]
}

func principalType(who *Identity) string {
	switch {
	case who == nil:
		return "Anonymous"
	case who.Temporary || who.Role != "":
		return "AssumedRole"
	case who.Root:
		return "Account"
	}
	return "User"
}
