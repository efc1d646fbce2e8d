package iamimport

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

const (
	allow = "Allow"
	deny  = "Deny"
)

// document is a policy of either system.
type document struct {
	Version   string
	ID        string `json:"Id,omitempty"`
	Statement []statement
}

type statement struct {
	Sid         string `json:",omitempty"`
	Effect      string
	Principal   json.RawMessage             `json:",omitempty"`
	Action      texts                       `json:",omitempty"`
	NotAction   texts                       `json:",omitempty"`
	Resource    texts                       `json:",omitempty"`
	NotResource texts                       `json:",omitempty"`
	Condition   map[string]map[string]texts `json:",omitempty"`
}

// texts is a JSON string, number or boolean, or a list of them.
type texts []string

func (t *texts) UnmarshalJSON(data []byte) error {
	var items []json.RawMessage
	if json.Unmarshal(data, &items) != nil {
		items = []json.RawMessage{data}
	}
	for _, item := range items {
		var text string
		if err := json.Unmarshal(item, &text); err != nil {
			if item[0] == '{' || item[0] == '[' {
				return err
			}
			text = string(item)
		}
		*t = append(*t, text)
	}
	return nil
}

// decode refuses unknown elements, which may restrict a statement.
func decode(data []byte) (doc document, ok bool) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if len(data) > maxEntryBytes || d.Decode(&doc) != nil {
		return doc, false
	}
	return doc, !slices.ContainsFunc(doc.Statement, func(s statement) bool {
		return (s.Effect != allow && s.Effect != deny) || len(s.Action)+len(s.NotAction) == 0 ||
			(len(s.Resource) > 0 && len(s.NotResource) > 0)
	})
}

// rule is the part of a statement that concerns one level. Its actions are still MinIO's, so that
// rules intersect as they do there. Its resources and conditions are objstore's.
type rule struct {
	deny       bool
	level      level
	actions    []string
	resources  []string // patterns, without arnPrefix
	except     bool     // resources is a NotResource
	conditions []condition
}

func (r rule) has(action string) bool { return slices.Contains(r.actions, action) }

// translator turns policies into rules, and collects the notes about one subject.
type translator struct {
	subject string
	bucket  string // set for a bucket policy
	user    string // MinIO's aws:username, if the rules are for one holder
	notes   []Note
}

func (t *translator) note(format string, args ...any) { t.record(false, format, args...) }

// skip notes that the subject loses rights that objstore could give.
func (t *translator) skip(format string, args ...any) { t.record(true, format, args...) }

func (t *translator) record(skipped bool, format string, args ...any) {
	const maxNotes = 100
	n := Note{Subject: t.subject, Text: fmt.Sprintf(format, args...), Skipped: skipped}
	if len(t.notes) >= maxNotes {
		n.Text = "there are more differences than are listed"
	}
	if !slices.Contains(t.notes, n) {
		t.notes = append(t.notes, n)
	}
}

// allRules allows or denies every S3 request.
func (t *translator) allRules(effect string) []rule {
	return t.statementRules(&statement{Effect: effect, Action: texts{"s3:*"}, Resource: texts{"*"}})
}

func (t *translator) rules(data []byte) []rule {
	doc, ok := decode(data)
	if !ok {
		t.skip("the policy has an unknown form and may hold a Deny, so it denies everything")
		return t.allRules(deny)
	}
	var rules []rule
	for _, s := range doc.Statement {
		if t.bucket != "" && !s.forEveryone() {
			t.note("statements for named principals are left out, because MinIO ignores them")
			continue
		}
		t.noteActions(&s)
		rules = append(rules, t.statementRules(&s)...)
	}
	return rules
}

func (s *statement) forEveryone() bool {
	var principal struct{ AWS texts }
	if json.Unmarshal(s.Principal, &principal) != nil && json.Unmarshal(s.Principal, &principal.AWS) != nil {
		return s.Effect == deny
	}
	return slices.ContainsFunc(principal.AWS, func(p string) bool { return match(p, "") })
}

func (s *statement) readsTags() bool {
	for _, keys := range s.Condition {
		for key := range keys {
			if strings.HasPrefix(key, existingTag) {
				return true
			}
		}
	}
	return false
}

func (t *translator) statementRules(s *statement) []rule {
	parts := []rule{
		{level: onBucket, actions: s.actionsAt(onBucket)},
		{level: onObject, actions: s.actionsAt(onObject)},
	}
	if s.readsTags() {
		writes := filter(parts[1].actions, setsTags)
		parts[1].actions = without(parts[1].actions, writes)
		parts = append(parts, rule{level: onObject, actions: writes})
	}
	arns := slices.Concat(s.Resource, s.NotResource)
	if len(arns) == 0 && s.Effect == deny {
		arns = texts{"*"}
	}
	var rules []rule
	for _, r := range parts {
		r.deny, r.except = s.Effect == deny, len(s.NotResource) > 0
		if len(r.actions) > 0 && t.setResources(&r, arns) && t.setConditions(&r, s.Condition) {
			rules = append(rules, r)
		}
	}
	isSTS := func(entry string) bool { return strings.HasPrefix(entry, "sts:") }
	r := rule{deny: true, level: onSession, actions: s.actionsAt(onSession), resources: []string{"*"}}
	if s.Effect == deny && t.bucket == "" && slices.ContainsFunc(s.Action, isSTS) &&
		len(r.actions) > 0 && t.setConditions(&r, s.Condition) {
		rules = append(rules, r)
	}
	return rules
}

// BucketPolicy translates the policy of a bucket in MinIO, which applies it to anonymous callers
// alone. A nil result means that the bucket should have no policy.
func BucketPolicy(bucket string, document []byte) (translated []byte, notes []Note) {
	t := translator{subject: subject("policy of bucket", bucket), bucket: bucket}
	statements := t.statements(t.rules(document))
	if len(statements) == 0 {
		return nil, t.notes
	}
	translated = encode("", statements...)
	if err := t.check(translated); err != nil {
		return nil, append(t.notes, skipped(t.subject, err))
	}
	return translated, t.notes
}
