package iamimport

import (
	"regexp"
	"slices"
	"strings"
	"unicode"

	"objstore/cluster"
)

const (
	arnPrefix    = "arn:aws:s3:::"
	nameVariable = "${aws:username}"
)

var (
	variable      = regexp.MustCompile(`\$\{[^}]*\}?`)
	bucketPattern = regexp.MustCompile(`^(?:[a-z0-9.*?-]|\$\{aws:username\})*$`)
)

// namesBucket reports whether a pattern starts as the name of a bucket can.
func namesBucket(p string) bool {
	bucket, _, _ := strings.Cut(p, "/")
	if i := strings.IndexAny(bucket, "*?$"); i >= 0 {
		return bucketPattern.MatchString(bucket[:i])
	}
	return cluster.ValidateBucketName(bucket) == nil
}

// match reports whether a pattern with the wildcards * and ? matches all of an ASCII text.
func match(pattern, text string) bool {
	star, starEnd := -1, 0
	for i, at := 0, 0; i < len(pattern) || at < len(text); {
		switch {
		case i < len(pattern) && pattern[i] == '*':
			star, starEnd = i, at
			i++
		case i < len(pattern) && at < len(text) && (pattern[i] == '?' || pattern[i] == text[at]):
			i, at = i+1, at+1
		case star >= 0 && starEnd < len(text):
			starEnd++
			i, at = star+1, starEnd
		default:
			return false
		}
	}
	return true
}

// substitute translates the variables in a text. It puts * in place of those that it cannot
// translate, and then reports false. In MinIO a user's ID is its name.
func (t *translator) substitute(text string) (result string, exact bool) {
	exact = true
	result = variable.ReplaceAllStringFunc(text, func(v string) string {
		switch {
		case (v != nameVariable && v != "${aws:userid}") || t.bucket != "" || strings.Contains(t.user, "$"):
			exact = false
			return "*"
		case t.user != "":
			return t.user
		}
		return nameVariable
	})
	return result, exact
}

// setResources translates the ARNs of a rule, and reports whether the rule can match anything.
func (t *translator) setResources(r *rule, arns []string) bool {
	mayGrow := r.deny != r.except // a longer list takes rights away
	for _, arn := range sortedSet(arns) {
		text, isS3 := strings.CutPrefix(arn, arnPrefix)
		if !isS3 && arn != "*" {
			continue
		}
		pattern, exact := t.substitute(text)
		if !namesBucket(pattern) {
			t.note("the resource %.200q matches no bucket, and is left out", arn)
			continue
		}
		patterns, complete := t.patternsAt(r.level, pattern)
		for _, p := range patterns {
			stored := t.storablePattern(*r, p)
			switch {
			case exact && complete && stored == p:
			case mayGrow:
				t.skip("the resource %.200q cannot be translated; more is refused in its place: %.200q", arn, stored)
			default:
				t.skip("the resource %.200q cannot be translated, and is left out", arn)
				continue
			}
			r.resources = append(r.resources, stored)
		}
	}
	r.resources = sortedSet(r.resources)
	if !r.except {
		return len(r.resources) > 0
	}
	all := t.everything(r.level)
	if len(r.resources) == 0 {
		r.except, r.resources = false, []string{all}
		return true
	}
	return len(without([]string{all}, r.resources)) > 0
}

func (r rule) allowsUnnamedBuckets() bool {
	return !r.deny && len(r.ourActions()) > 0 && (r.except || slices.ContainsFunc(r.resources, func(p string) bool {
		bucket, _, _ := strings.Cut(p, "/")
		return strings.ContainsAny(bucket, "*?")
	}))
}

// everything returns the pattern for all resources of a level.
func (t *translator) everything(l level) string {
	switch {
	case t.bucket == "":
		return "*"
	case l == onBucket:
		return t.bucket
	}
	return t.bucket + "/*"
}

// patternsAt returns the patterns that match here the buckets or objects that p matches in MinIO.
// If it reports false, they match more.
func (t *translator) patternsAt(l level, p string) (patterns []string, exact bool) {
	switch {
	case l == onBucket && t.bucket == "":
		return bucketPatterns(p), true
	case l == onBucket:
		return filter([]string{t.bucket}, func(name string) bool { return match(p, name) }), true
	}
	all := t.everything(l)
	if all == "*" && !strings.ContainsAny(p, "*/") {
		all = "*/*" // one of its ? must be the slash
	}
	if patterns, exact = intersectPatterns(p, all); !exact {
		return []string{t.everything(l)}, false
	}
	return filter(filter(patterns, namesBucket), matchesObjects), true
}

func matchesObjects(p string) bool {
	_, key, hasSlash := strings.Cut(p, "/")
	return key != "" || strings.Contains(p, "*") || (!hasSlash && strings.Contains(p, "?"))
}

// bucketPatterns translates a resource of an identity policy for the actions on buckets. MinIO
// compares a pattern with the bucket's name and a final slash: data/* matches the bucket data, and
// *-logs matches no bucket.
func bucketPatterns(p string) []string {
	var patterns []string
	stem := strings.TrimRight(p, "*")
	if stem != p || !strings.ContainsAny(p, "*?") {
		patterns = append(patterns, p)
	}
	if strings.HasSuffix(stem, "/") || strings.HasSuffix(stem, "?") {
		patterns = append(patterns, stem[:len(stem)-1])
	}
	return filter(patterns, func(p string) bool { return namesBucket(p) && bucketPattern.MatchString(p) })
}

// storablePattern returns p, or the nearest wider pattern that a new policy may have. A Deny is
// refused if it looks like a slip, such as a final space, although it may match some key.
func (t *translator) storablePattern(r rule, p string) string {
	if !r.deny {
		return p
	}
	masked := strings.Map(func(c rune) rune {
		if c == ' ' || !unicode.IsPrint(c) {
			return '?'
		}
		return c
	}, p)
	candidates := []string{p, masked}
	if bucket, _, hasKey := strings.Cut(p, "/"); hasKey {
		candidates = append(candidates, bucket+"/*")
	}
	r.conditions, r.actions = nil, minioActions[r.level][:1]
	for _, candidate := range candidates {
		r.resources = []string{candidate}
		if t.storable(r) {
			return candidate
		}
	}
	return t.everything(r.level)
}
