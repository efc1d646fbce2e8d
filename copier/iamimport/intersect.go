package iamimport

import (
	"slices"
	"strings"
	"unicode/utf8"
)

const (
	maxPatternSteps = 10_000  // for intersecting two patterns
	maxPatternPairs = 100_000 // for intersecting two policies
)

// intersect returns rules that allow what both a and b allow. A service account with its own policy
// needs an Allow from that and from its parent's, whereas the policies of a user here add up. So the
// result has every Deny, and an Allow for each pair of Allows. The rules must have no variables.
func (t *translator) intersect(a, b []rule) []rule {
	allows := func(r rule) bool { return !r.deny }
	rules := filter(slices.Concat(a, b), func(r rule) bool { return r.deny })
	a, b = filter(a, allows), filter(b, allows)
	pairs := 0
	for _, x := range a {
		for _, y := range b {
			pairs += len(x.resources) * len(y.resources)
			if pairs > maxPatternPairs {
				t.skip("its policy and its parent's are too large to combine, so it gets fewer rights")
				return rules
			}
			r := rule{level: x.level, actions: filter(x.actions, y.has), conditions: x.conditions}
			if len(r.actions) == 0 {
				continue
			}
			exact := r.intersectResources(x, y)
			if len(r.resources) > 0 && r.require(y.conditions...) {
				rules = append(rules, r)
			} else if len(r.resources) > 0 {
				exact = false
			}
			if !exact {
				t.skip("an Allow cannot be combined exactly with its parent's, so it gets fewer rights")
			}
		}
	}
	return rules
}

// intersectResources gives r the resources of both x and y. If it reports false, some are missing.
func (r *rule) intersectResources(x, y rule) (exact bool) {
	if x.except {
		x, y = y, x
	}
	switch {
	case x.except:
		r.except, r.resources = true, sortedSet(slices.Concat(x.resources, y.resources))
		return true
	case slices.Contains(x.resources, "*"):
		r.except, r.resources = y.except, y.resources
		return true
	}
	exact = true
	for _, p := range x.resources {
		var common []string
		complete := true
		for _, q := range y.resources {
			patterns, ok := intersectPatterns(p, q)
			common, complete = append(common, patterns...), complete && ok
		}
		switch {
		case !y.except:
			r.resources, exact = append(r.resources, common...), exact && complete
		case len(common) == 0 && complete:
			r.resources = append(r.resources, p)
		case !slices.Contains(common, p):
			exact = false
		}
	}
	r.resources = sortedSet(r.resources)
	return exact
}

// intersectPatterns returns patterns that together match the texts that both a and b match: for
// data/* and *.csv, data/*.csv. It gives up, and reports false, if that takes too many steps.
func intersectPatterns(a, b string) (patterns []string, ok bool) {
	steps := maxPatternSteps
	var walk func(done []byte, a, b string)
	walk = func(done []byte, a, b string) {
		steps--
		if steps < 0 {
			return
		}
		if b == "*" || (a != "*" && strings.HasPrefix(b, "*")) {
			a, b = b, a
		}
		x, xLen := utf8.DecodeRuneInString(a)
		y, yLen := utf8.DecodeRuneInString(b)
		switch {
		case a == "*" || a == b:
			patterns = append(patterns, string(done)+b)
		case x == '*' && y == '*': // either star may end first
			walk(append(done, '*'), a[1:], b)
			walk(append(done, '*'), a, b[1:])
		case x == '*': // it ends here, or takes b's next character
			walk(done, a[1:], b)
			if b != "" {
				walk(append(done, b[:yLen]...), a, b[yLen:])
			}
		case a == "" || b == "":
		case x == y || y == '?':
			walk(append(done, a[:xLen]...), a[xLen:], b[yLen:])
		case x == '?':
			walk(append(done, b[:yLen]...), a[xLen:], b[yLen:])
		}
	}
	walk(nil, a, b)
	if steps < 0 {
		return nil, false
	}
	return sortedSet(patterns), true
}
