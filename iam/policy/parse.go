package policy

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// The versions of the policy language. The older one is the default, and has no variables.
const (
	version2008 = "2008-10-17"
	version2012 = "2012-10-17"
)

var (
	resourceARN  = regexp.MustCompile(`(?s)^arn:(?:aws[a-z-]*|\*):s3:\*?:\*?:(.+)$`)
	principalARN = regexp.MustCompile(`^(?:\d{12}|arn:aws[a-z-]*:iam::[\w-]*:(?:root|user/([^*?/$]+)))$`)
)

// parser holds what the statements of one document share.
type parser struct {
	kind      Kind
	bucket    string
	variables bool
	actions   []string // all known actions, in lower case
}

func parseDocument(document []byte, kind Kind, bucket string) ([]statement, error) {
	if len(document) > MaxSize {
		return nil, fmt.Errorf("the policy has %d bytes; the limit is %d", len(document), MaxSize)
	}
	v, err := decodeJSON(document)
	if err != nil {
		return nil, err
	}
	doc, ok := v.(object)
	if !ok {
		return nil, errors.New("the policy must be a JSON object")
	}
	if err := doc.only("Version", "Id", "Statement"); err != nil {
		return nil, err
	}
	if _, err := doc.text("Id"); err != nil {
		return nil, err
	}
	version, err := doc.text("Version")
	if err != nil {
		return nil, err
	}
	if version != "" && version != version2008 && version != version2012 {
		return nil, fmt.Errorf("unknown Version %q; use %q", version, version2012)
	}
	items := asList(doc["Statement"])
	if doc["Statement"] == nil || len(items) == 0 {
		return nil, errors.New("the policy needs a Statement")
	}
	ps := parser{kind: kind, bucket: bucket, variables: version == version2012}
	for _, action := range Actions() {
		ps.actions = append(ps.actions, lower(action))
	}
	statements := make([]statement, len(items))
	for i, item := range items {
		if err := ps.parseStatement(&statements[i], item); err != nil {
			return nil, fmt.Errorf("statement %d: %w", i+1, err)
		}
	}
	return statements, nil
}

func (ps *parser) parseElements(s *statement, v any) error {
	o, ok := v.(object)
	if !ok {
		return errors.New("a statement must be a JSON object")
	}
	err := o.only("Sid", "Effect", "Principal", "NotPrincipal", "Action", "NotAction", "Resource", "NotResource", "Condition")
	if err != nil {
		return err
	}
	if _, err := o.text("Sid"); err != nil {
		return err
	}
	switch effect, _ := o["Effect"].(string); effect {
	case "Allow":
		s.effect = Allow
	case "Deny":
		s.effect = Deny
	default:
		return fmt.Errorf(`the Effect must be "Allow" or "Deny", not %q`, effect)
	}
	if err := ps.parsePrincipals(s, o); err != nil {
		return err
	}
	s3, other, err := ps.parseActions(s, o)
	if err != nil {
		return err
	}
	if len(s.actions) == 0 && !s.notAction && ps.kind == Identity {
		return nil // it matches no request, and its resources and conditions are another product's
	}
	if err := ps.parseResources(s, o, s3); err != nil {
		return err
	}
	if other != "" && !s.anyResource {
		return fmt.Errorf(`action %q has no resource; give it a statement with "Resource": "*"`, other)
	}
	if v, present := o["Condition"]; present {
		s.conditions, err = ps.parseConditions(v)
	}
	return err
}

func (ps *parser) parsePrincipals(s *statement, o object) error {
	v, negated, err := o.either("Principal")
	s.notPrincipal = negated
	switch {
	case err != nil:
		return err
	case ps.kind == Identity && v != nil:
		return errors.New("an identity policy has no Principal or NotPrincipal; it applies to whoever it is attached to")
	case ps.kind == Bucket && v == nil:
		return errors.New("a bucket policy needs a Principal")
	case negated && s.effect == Allow:
		return errors.New(`use NotPrincipal only with "Effect": "Deny"`)
	case ps.kind == Identity || v == "*":
		s.principals.everyone = true
		return nil
	}
	types, _ := v.(object)
	if len(types) == 0 {
		return errors.New(`the Principal must be "*" or an object such as {"AWS": "arn:aws:iam:::user/NAME"}`)
	}
	for _, typ := range types.names() {
		if typ != "AWS" && typ != "CanonicalUser" {
			return fmt.Errorf("principal type %q is not supported; use AWS or CanonicalUser", typ)
		}
		names, err := asStrings("Principal "+typ, types[typ], false)
		if err != nil {
			return err
		}
		for _, name := range names {
			if err := s.principals.add(typ, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// add never adds an empty name or ID, which would match anonymous callers.
func (p *principals) add(typ, name string) error {
	if typ == "CanonicalUser" {
		if name == "" || strings.ContainsAny(name, "*?$:") {
			return fmt.Errorf("CanonicalUser %q is not a user's canonical ID", name)
		}
		p.ids = append(p.ids, name)
		return nil
	}
	switch m := principalARN.FindStringSubmatch(name); {
	case name == "*":
		p.everyone = true
	case m == nil:
		return fmt.Errorf(`principal %q is not supported; use "*", arn:aws:iam:::user/NAME or arn:aws:iam:::root`, name)
	case m[1] == "":
		p.account = true
	default:
		p.users = append(p.users, m[1])
	}
	return nil
}

// parseActions reports whether the statement can apply to S3 actions, and returns an entry that applies to none.
func (ps *parser) parseActions(s *statement, o object) (s3 bool, other string, err error) {
	v, negated, err := o.either("Action")
	if err != nil {
		return false, "", err
	}
	if v == nil {
		return false, "", errors.New("a statement needs an Action or NotAction")
	}
	names, err := asStrings("Action", v, false)
	if err != nil {
		return false, "", err
	}
	s.notAction = negated
	for _, name := range names {
		p, inS3, err := ps.parseAction(name)
		if errors.Is(err, errUnknownAction) && isForeign(name, ps.kind) {
			if err := s.addForeign(name); err != nil {
				return false, "", err
			}
			s3 = s3 || negated
			continue
		}
		if err != nil {
			return false, "", err
		}
		s.actions, s.actionNames = append(s.actions, p), append(s.actionNames, name)
		if inS3 || negated {
			s3 = true
		} else {
			other = name
		}
	}
	return s3, other, nil
}

func (ps *parser) parseResources(s *statement, o object, required bool) error {
	v, negated, err := o.either("Resource")
	switch {
	case err != nil:
		return err
	case v == nil && required:
		return errors.New("a statement needs a Resource or NotResource")
	case v == nil:
		v = "*"
	}
	names, err := asStrings("Resource", v, false)
	if err != nil {
		return err
	}
	s.notResource = negated
	for _, name := range names {
		path := ""
		if m := resourceARN.FindStringSubmatch(name); m != nil {
			path = m[1]
		}
		bucket, _, _ := strings.Cut(path, "/")
		switch {
		case ps.kind == Bucket && (path == "" || bucket != ps.bucket):
			return fmt.Errorf("resource %q is not in this bucket; use arn:aws:s3:::%s or arn:aws:s3:::%[2]s/*", name, ps.bucket)
		case name == "*":
			s.anyResource = true
			continue
		case path == "" && len(s.foreign) > 0 && s.effect == Allow && !negated && isForeignResource(name):
			continue
		case path == "":
			return fmt.Errorf(`resource %q is not supported; use "*", arn:aws:s3:::BUCKET or arn:aws:s3:::BUCKET/KEY`, name)
		}
		p, err := parsePattern(path, syntax{wildcards: true, variables: ps.variables})
		if err != nil {
			return err
		}
		s.resources, s.paths = append(s.resources, p), append(s.paths, path)
	}
	return nil
}
