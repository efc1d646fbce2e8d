package policy

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const resourcePrefix = "arn:aws:s3:::"

// scope is a set of the kinds of resource that an action applies to, or that a pattern can match.
type scope uint8

const (
	onObject scope = 1 << iota
	onBucket
	onService // an S3 action without a bucket
	outsideS3

	allOfS3 = onObject | onBucket | onService
)

var (
	objectAction = regexp.MustCompile(`^s3:((get|put|delete|list|restore|update)?object|abort|bypass|listmultipart|replicate|initiate)`)

	// The rules of cluster.ValidateBucketName, which clients of this package must not link.
	bucketName     = regexp.MustCompile(`^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$`)
	reservedBucket = regexp.MustCompile(`\.[.-]|-\.|^\d+(\.\d+){3}$|^(xn--|sthree-|amzn-s3-demo-)|(-s3alias|--(ol|x|table)-s3|\.mrap)$`)
	bucketParts    = regexp.MustCompile(`^[a-z0-9.-]{0,63}$`)
)

// scopeOf takes an action in lower case.
func scopeOf(action string) scope {
	switch {
	case !isS3(action):
		return outsideS3
	case action == "s3:listallmybuckets":
		return onService
	case strings.EqualFold(action, ActionUseRDMA):
		return onService | onObject
	case objectAction.MatchString(action):
		return onObject
	}
	return onBucket
}

// scope returns what a resource can match. A * also matches the slash after a bucket's name.
func (p pattern) scope() scope {
	switch text := p.literals(); {
	case len(p) == 1 && p.has(anyText):
		return allOfS3
	case !bucketParts.MatchString(text):
		return onObject
	case p.has(anyText) || slices.ContainsFunc(p, func(t token) bool { return strings.HasPrefix(t.key, "s3:") }):
		return onBucket | onObject
	}
	return onBucket
}

// hides reports whether the statement's list of resources takes rights away.
func (s *statement) hides() bool { return (s.effect == Deny) != s.notResource }

func bucketOf(path string) string {
	bucket, _, _ := strings.Cut(path, "/")
	return bucket
}

func (c *checker) checkResources() {
	s, sound := c.s, true
	for i, path := range s.paths {
		p := cmp.Or(strayCharacter(path), inertVariable(path, s.resources[i]))
		if c.policy.kind == Identity { // Parse has compared the others with their bucket
			p = cmp.Or(p, bucketProblem(resourcePrefix, path, s.resources[i]))
		}
		p = cmp.Or(p, c.keyProblem(path, s.resources[i]))
		c.report("resource", resourcePrefix+path, s.notResource, p)
		sound = sound && p.severity < Slip
	}
	var needed scope
	for _, e := range c.entries {
		needed |= e.scope
	}
	switch {
	case s.notResource && (s.anyResource || needed&^c.whollyListed() == 0):
		c.add(Void, "NotResource leaves no resource for these actions; use Resource")
	case sound && !s.anyResource && len(s.paths) > 0:
		c.checkScopes(needed)
	}
}

// bucketProblem checks the bucket's name in path, which the author wrote after prefix.
func bucketProblem(prefix, path string, p pattern) problem {
	name, whole := "", true
	for _, t := range p {
		if t.kind == anyText || strings.HasPrefix(t.key, "s3:") { // the rest may be in the key
			whole = false
			break
		}
		if t.kind != literal {
			whole = false
			continue
		}
		name += bucketOf(t.text)
		if strings.Contains(t.text, "/") {
			break
		}
	}
	valid := func(name string) bool {
		return bucketParts.MatchString(name) && (!whole || (bucketName.MatchString(name) && !reservedBucket.MatchString(name)))
	}
	if valid(name) {
		return problem{}
	}
	meant := strings.TrimLeft(strings.TrimPrefix(strings.TrimPrefix(path, resourcePrefix), "s3:"), ":/")
	bucket := strings.ReplaceAll(lower(bucketOf(meant)), "_", "-")
	if meant = bucket + meant[len(bucket):]; meant != path && valid(strings.Trim(bucket, "*")) {
		return problemf(Void, "can match no bucket; did you mean %.200q?", prefix+meant)
	}
	return problemf(Void, "can match no bucket; a name has 3 to 63 lower-case letters, digits, dots and hyphens, and is not reserved")
}

func (c *checker) keyProblem(path string, p pattern) problem {
	bucket, key, hasKey := strings.Cut(path, "/")
	switch {
	case !hasKey:
	case len(p.literals()) > maxResource:
		return problemf(Void, "is longer than any key; use a prefix and *")
	case strings.Contains(key, resourcePrefix):
		return problemf(Slip, "holds several resources; make each an item of a JSON list")
	case slices.Contains(c.s.paths, path+"*"): // that one does what was meant
	case key == "" && !p.has(anyText):
		return problemf(Void, "is neither a bucket nor an object; did you mean %.200q?", resourcePrefix+path+"*")
	case strings.HasSuffix(path, "/"):
		return c.oddKey("matches nothing inside the folder", path+"*")
	case key[0] == '/' || key[0] == ' ':
		return c.oddKey(fmt.Sprintf("matches only keys that start with %q", key[:1]), bucket+"/"+strings.TrimLeft(key, "/ "))
	case strings.Contains(key, "%20") || strings.Contains(lower(key), "%2f"):
		return c.oddKey("is not URL-decoded", strings.NewReplacer("%20", " ", "%2f", "/", "%2F", "/").Replace(path))
	}
	return problem{}
}

// oddKey is the problem of a resource that matches only unusual keys. Its author may mean those. But
// if it is there to hide objects, a mistake would publish them, so the usual form must be listed too.
func (c *checker) oddKey(text, meant string) problem {
	switch {
	case slices.Contains(c.s.paths, meant):
		return problem{}
	case c.s.hides() && (c.s.notResource || c.s.covers("s3:getobject")):
		return problemf(Slip, "%s; did you mean %.200q? If not, list both", text, resourcePrefix+meant)
	}
	return problemf(Doubt, "%s; did you mean %.200q?", text, resourcePrefix+meant)
}

// whollyListed returns the scopes in which the statement lists every resource of the policy.
func (c *checker) whollyListed() (all scope) {
	if c.policy.kind == Bucket {
		all = onService // it has none
	}
	for _, path := range c.s.paths {
		switch path {
		case "*":
			all |= allOfS3
		case c.policy.bucket:
			all |= onBucket
		case c.policy.bucket + "/*", "*/*":
			all |= onObject
		}
	}
	return all
}

// checkScopes requires a resource for each action, and an action for each bucket. Listing both b and
// b/* is usual, even where only one of them is needed.
func (c *checker) checkScopes(needed scope) {
	const withoutObjects = "does not include the bucket's objects; for those, add %.200q"
	s, offered := c.s, c.listed
	byBucket := map[string]scope{}
	for i, p := range s.resources {
		byBucket[bucketOf(s.paths[i])] |= p.scope()
	}
	for _, path := range s.paths {
		var p problem
		switch bucket := bucketOf(path); {
		case (byBucket[bucket]|byBucket["*"])&needed == 0:
			p = scopeProblem("fits none of the actions, which are", needed, bucket)
		case s.hides() && s.notResource && needed&onObject != 0 && (byBucket[bucket]|byBucket["*"])&onObject == 0:
			p = problemf(Slip, withoutObjects, resourcePrefix+bucket+"/*")
		case s.hides() && offered == onBucket && needed&onObject != 0:
			p = problemf(Hint, withoutObjects, resourcePrefix+bucket+"/*")
		}
		c.report("resource", resourcePrefix+path, s.notResource, p)
	}
	for _, e := range c.entries {
		if e.scope&offered == 0 && needed&offered != 0 && !s.notResource {
			c.add(Void, "action %s %s", e.name, scopeProblem("fits none of the resources, because it is", e.scope, bucketOf(s.paths[0])).text)
		}
	}
}

func scopeProblem(start string, needed scope, bucket string) problem {
	switch {
	case needed&onObject != 0:
		return problemf(Void, "%s for objects; did you mean %.200q?", start, resourcePrefix+bucket+"/*")
	case needed&onBucket != 0:
		return problemf(Void, "%s for buckets; did you mean %.200q?", start, resourcePrefix+bucket)
	}
	return problemf(Void, `%s not for one bucket; use "Resource": "*" in an identity policy`, start)
}
