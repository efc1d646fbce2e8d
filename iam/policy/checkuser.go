package policy

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

const (
	rootARN    = "arn:aws:iam:::root"
	userPrefix = "arn:aws:iam:::user/"
)

// What a user's name and ID can be, and what the fixed parts of a pattern for them can be.
var (
	userName      = regexp.MustCompile(`^\w[\w+=,.@-]{0,63}$`)
	userNameParts = regexp.MustCompile(`^[\w+=,.@-]{0,64}$`)
	userID        = regexp.MustCompile(`^[0-9a-f]{64}$`)
	userIDParts   = regexp.MustCompile(`^[0-9a-f]{0,64}$`)
)

// Favors reports whether the policy gives more to the user with this name than to other users. It
// does if an Allow names the user, or if a Deny makes an exception for it. Wildcards do not count.
func (p *Policy) Favors(name string) bool {
	who := Principal{Name: name}
	return slices.ContainsFunc(p.statements, func(s statement) bool {
		allows := s.effect == Allow
		if allows != s.notPrincipal && slices.ContainsFunc(s.principals.users, who.hasName) {
			return true
		}
		return slices.ContainsFunc(s.conditions, func(c condition) bool { return allows != c.negated && c.names(who) })
	})
}

// names reports whether the condition compares the caller with exactly this user.
func (c *condition) names(who Principal) bool {
	wanted := map[string]string{KeyUsername: who.Name, KeyPrincipalARN: who.ARN()}[c.key]
	return wanted != "" && slices.ContainsFunc(c.operands, func(o operand) bool {
		p := joinARN(o.patterns)
		return p.fixed() && strings.EqualFold(p.literals(), wanted)
	})
}

func (c *checker) checkPrincipals() {
	p, exception := &c.s.principals, c.s.notPrincipal
	if exception && p.everyone {
		c.add(Void, `NotPrincipal "*" leaves nobody; use Principal`)
	}
	for _, name := range p.users {
		c.report("principal", userPrefix+name, exception, cmp.Or(strayCharacter(name), c.nameProblem(pattern{{text: name}}, exception)))
	}
	for _, id := range p.ids {
		c.report("CanonicalUser", id, exception, cmp.Or(strayCharacter(id), c.idProblem(pattern{{text: id}}, exception)))
	}
}

// nameProblem suggests no similar name, because a bucket's owner may not list the users.
func (c *checker) nameProblem(p pattern, exception bool) problem {
	name := p.literals()
	if !userNameParts.MatchString(name) || (p.fixed() && !userName.MatchString(name)) {
		return problemf(Void, "can match no user; a name has 1 to 64 letters, digits and _+=,.@-")
	}
	if !p.fixed() || c.exists == nil || c.exists(Principal{Name: name}) {
		return problem{}
	}
	severity := Slip
	if exception || c.policy.kind == Identity { // an identity policy is often stored before its users
		severity = Doubt
	}
	return problemf(severity, "names a user who does not exist; correct the name, or create the user first")
}

func (c *checker) idProblem(p pattern, exception bool) problem {
	const advice = "objstore admin user show prints a user's ID"
	switch id := p.literals(); {
	case !userIDParts.MatchString(id) || (p.fixed() && !userID.MatchString(id)):
		return problemf(Void, "can match no canonical ID, which has 64 characters of 0-9 and a-f; %s", advice)
	case !p.fixed() || c.exists == nil || c.exists(Principal{ID: id}):
		return problem{}
	case exception:
		return problemf(Doubt, "is the ID of no user; %s", advice)
	}
	return problemf(Void, "is the ID of no user; %s", advice)
}

// arnProblem checks a value of aws:PrincipalArn, in lower case and without its account.
func (c *checker) arnProblem(p pattern, exception bool) problem {
	name, isUser := strings.CutPrefix(p.head(), userPrefix)
	switch {
	case isUser && name == "root" && p.fixed():
		return problemf(Void, "can match no caller; did you mean %q?", rootARN)
	case isUser:
		return c.nameProblem(append(pattern{{text: name}}, p[1:]...), exception)
	case p.has(variable) || match(p, rootARN):
		return problem{}
	case !p.fixed() && strings.HasPrefix(userPrefix, p.head()) && !strings.Contains(p.literals(), "role/"):
		return problem{}
	}
	return problemf(Void, "can match no caller; use %s, or %sNAME for a user and its sessions", rootARN, userPrefix)
}
