package policy

import (
	"errors"
	"sync/atomic"
)

// A step is the work of comparing one token of a pattern, which takes a few nanoseconds.
const (
	maxSteps           = 1 << 20 // of one Evaluate
	requestSteps       = 1 << 26 // of one Budget
	surveyStepsPerByte = 2       // of a bucket policy's document; see Budget

	callSteps         = 16 // for starting an Evaluate, or asking the Context
	bytesPerStep      = 64 // of a literal that is compared
	valueBytesPerStep = 4  // of a request's value, which may be decoded and parsed
	tokensPerStep     = 4  // of a pattern that is searched for variables
)

// ErrTooMuchWork is the cause of an evaluation that ran out of steps. Its decision is unknown.
var ErrTooMuchWork = errors.New("comparing the request with the policies takes too long; " +
	"use fewer wildcards or shorter values, or ask for fewer keys or buckets at once")

// Budget bounds the work of all evaluations for one request. A caller can choose both a session
// policy and the headers that it is compared with, and ListBuckets asks twice for every bucket.
// Once the budget is spent, every evaluation fails with ErrTooMuchWork.
//
// A survey also meets the bucket policies of other teams, which must not be able to fail it. They
// have a separate account, and when that is empty, each still gets steps in proportion to its size.
// The cluster's limit on policy bytes bounds those.
//
// The zero value is a full budget. It is safe for concurrent use: each evaluation in progress may
// overdraw it by maxSteps.
type Budget struct {
	own, surveyed atomic.Int64 // steps spent
}

// grant returns the steps that one evaluation may take.
func (b *Budget) grant(p *Policy, req *Request) int {
	switch {
	case b == nil:
		return maxSteps
	case req.Survey && p.kind == Bucket:
		return max(stepsLeft(&b.surveyed), surveyStepsPerByte*p.size)
	}
	return stepsLeft(&b.own)
}

func stepsLeft(spent *atomic.Int64) int { return int(max(0, min(maxSteps, requestSteps-spent.Load()))) }

func (b *Budget) spend(p *Policy, req *Request, steps int) {
	switch {
	case b == nil:
	case req.Survey && p.kind == Bucket:
		b.surveyed.Add(int64(steps))
	default:
		b.own.Add(int64(steps))
	}
}
