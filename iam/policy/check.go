package policy

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"objstore/internal/oerr"
)

// A policy can be well formed and still do nothing: a Deny of s3:GetObject on arn:aws:s3:::b names
// no object. Parse must accept that, because stored policies have to keep loading. Check finds such
// entries, so that those which leave something open can be refused, and the rest reported. It never
// changes a decision.

// Severity says how sure it is that a Finding is a mistake.
type Severity uint8

// The severities, in rising order.
const (
	Hint  Severity = iota // the statement works, but its author may expect more of it
	Doubt                 // the entry is probably not what was meant
	Slip                  // the entry could match, but is plainly not what was meant
	Void                  // the entry can never match
)

// Finding is a problem with one entry of a statement. Its other entries may be sound.
type Finding struct {
	Statement int // counted from 1
	Effect    Decision
	Severity  Severity
	Text      string // what is wrong and what was probably meant, with the author's text quoted
	Exception bool   // the entry is meant to narrow its statement, as one of NotResource is
}

func (f Finding) String() string {
	effect := "Allow"
	if f.Effect == Deny {
		effect = "Deny"
	}
	return fmt.Sprintf("statement %d (%s): %s", f.Statement, effect, f.Text)
}

// Refused reports whether a new policy must not have the finding. A mistake in a Deny protects less
// than was meant, and so does one in an exception to an Allow.
func (f Finding) Refused() bool { return (f.Effect == Deny || f.Exception) && f.Severity >= Slip }

// Compare orders findings by importance: refused ones first, and then by falling severity.
func (f Finding) Compare(other Finding) int {
	switch {
	case f.Refused() == other.Refused():
		return cmp.Compare(other.Severity, f.Severity)
	case f.Refused():
		return -1
	}
	return 1
}

// Refusal returns InvalidArgument for the first finding that is Refused, or nil.
func Refusal(findings []Finding) error {
	if i := slices.IndexFunc(findings, Finding.Refused); i >= 0 {
		return oerr.Errorf("policy.check", oerr.InvalidArgument, "%s", findings[i])
	}
	return nil
}

// maxFindings bounds the findings of one policy. The most important ones are kept.
const maxFindings = 20

// Check returns the policy's findings, the most important first. exists reports whether there is a
// user with the given Name or ID. If it is nil, every user is taken to exist.
func (p *Policy) Check(exists func(Principal) bool) []Finding {
	c := checker{policy: p, exists: exists}
	for _, name := range Actions() {
		if name = lower(name); p.kind == Identity || isS3(name) {
			c.known = append(c.known, knownAction{name, scopeOf(name)})
		}
	}
	for i := range p.statements {
		c.number = i + 1
		c.s = &p.statements[i]
		c.listed = 0
		for _, resource := range c.s.resources {
			c.listed |= resource.scope()
		}
		c.checkPrincipals()
		c.checkActions()
		if len(c.entries) == 0 {
			continue
		}
		c.checkResources()
		for j := range c.s.conditions {
			c.checkCondition(&c.s.conditions[j])
		}
	}
	c.checkVersionActions()
	slices.SortStableFunc(c.findings, Finding.Compare)
	return slices.Clone(c.findings[:min(len(c.findings), maxFindings)])
}

// Warnings returns the findings of a stored document as lines of text, or why it cannot be parsed.
func Warnings(document []byte, kind Kind, bucket string, exists func(Principal) bool) (lines []string) {
	p, err := Parse(document, kind, bucket)
	if err != nil {
		return []string{oerr.Message(err)}
	}
	for _, f := range p.Check(exists) {
		lines = append(lines, f.String())
	}
	return lines
}

// checker is the state of one Check.
type checker struct {
	policy   *Policy
	exists   func(Principal) bool
	known    []knownAction
	findings []Finding

	// The statement that is being checked.
	number  int
	s       *statement
	entries []actionEntry
	listed  scope // of its resources, apart from "*"
}

type knownAction struct {
	name  string // in lower case
	scope scope
}

// actionEntry is what an entry of Action, or a whole NotAction, stands for.
type actionEntry struct {
	name    string
	scope   scope   // of any of its actions
	carries carrier // likewise
}

// problem is what is wrong with a value. Its text follows the value in a sentence. The zero value is
// no problem.
type problem struct {
	severity Severity
	text     string
}

func problemf(severity Severity, format string, args ...any) problem {
	return problem{severity, fmt.Sprintf(format, args...)}
}

func (c *checker) add(severity Severity, format string, args ...any) {
	c.findings = append(c.findings, Finding{Statement: c.number, Effect: c.s.effect, Severity: severity, Text: fmt.Sprintf(format, args...)})
}

// report adds the problem of a value, if it has one. An exception is a value of NotResource,
// NotPrincipal or a negated operator.
func (c *checker) report(element, value string, exception bool, p problem) bool {
	if p.text == "" {
		return false
	}
	if exception {
		p.text += " (it is an exception, so the statement covers more than it seems to)"
	}
	c.add(p.severity, "%s %.200q %s", element, value, p.text)
	c.findings[len(c.findings)-1].Exception = exception
	return true
}

func (s *statement) covers(action string) bool { return s.hasAction(new(math.MaxInt), []byte(action)) }

// checkActions also sets c.entries.
func (c *checker) checkActions() {
	s := c.s
	if len(s.foreign) > 0 && s.effect == Allow && !s.notAction {
		c.add(Hint, "%.200q is for another product, and allows nothing here; %s", strings.Join(s.foreign, ", "), foreignAdvice(s.foreign[0]))
	}
	c.entries = nil
	if s.notAction {
		c.addEntry("what NotAction leaves", s.covers)
		if len(c.entries) == 0 {
			c.add(Void, "NotAction leaves no action; use Action")
		}
		return
	}
	for i, p := range s.actions {
		c.addEntry(fmt.Sprintf("%.80q", s.actionNames[i]), func(action string) bool { return match(p, action) })
	}
}

func (c *checker) addEntry(name string, matches func(action string) bool) {
	entry := actionEntry{name: name}
	var fitting carrier // s3:* on b/* includes no listing
	for _, a := range c.known {
		if matches(a.name) {
			entry.scope |= a.scope
			entry.carries |= carrierOf(a)
			if a.scope&c.listed != 0 && !c.s.anyResource && !c.s.notResource {
				fitting |= carrierOf(a)
			}
		}
	}
	entry.carries = cmp.Or(fitting, entry.carries)
	if entry.scope != 0 {
		c.entries = append(c.entries, entry)
	}
}

// checkVersionActions points out a Deny that a request for versions gets around, as it does in AWS,
// if it comes from root or a policy allows it.
func (c *checker) checkVersionActions() {
	denies := func(action string) int {
		return slices.IndexFunc(c.policy.statements, func(s statement) bool { return s.effect == Deny && s.covers(lower(action)) })
	}
	for _, pair := range [][2]string{
		{"s3:GetObject", "s3:GetObjectVersion"},
		{"s3:ListBucket", "s3:ListBucketVersions"},
		{"s3:DeleteObject", "s3:DeleteObjectVersion"},
	} {
		if i := denies(pair[0]); i >= 0 && denies(pair[1]) < 0 {
			c.number, c.s = i+1, &c.policy.statements[i]
			c.add(Hint, "%s does not include %s, which root and users with s3:* may use even without versioning; to stop them, deny both", pair[0], pair[1])
		}
	}
}
