package iamimport

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	"objstore/iam/policy"
)

// uploadKey is a condition key that only uploads have.
const uploadKey = "s3:ObjectCreationOperation"

func encode(id string, statements ...statement) []byte {
	data, _ := json.Marshal(document{"2012-10-17", id, statements}) // it holds only text and valid JSON
	return data
}

// statement returns the rule as a statement with the rule's own list of actions.
func (r rule) statement() statement {
	s := statement{Effect: allow, Action: r.actions, Condition: map[string]map[string]texts{}}
	if r.deny {
		s.Effect = deny
	}
	for _, p := range r.resources {
		s.Resource = append(s.Resource, arnPrefix+p)
	}
	if r.level == onSession {
		s.Resource = nil
	}
	if r.except {
		s.Resource, s.NotResource = nil, s.Resource
	}
	for _, c := range r.conditions {
		if s.Condition[c.operator] == nil {
			s.Condition[c.operator] = map[string]texts{}
		}
		s.Condition[c.operator][c.key] = c.values
	}
	return s
}

// render returns a statement with the rule's scope and the given actions of objstore.
func (t *translator) render(r rule, actions ...string) statement {
	r.actions = actions
	if t.bucket == "" {
		return r.statement()
	}
	r.require(condition{"StringEquals", "aws:PrincipalType", []string{"Anonymous"}})
	s := r.statement()
	s.Principal = json.RawMessage(`"*"`)
	return s
}

// check returns the error that storing the document would get.
func (t *translator) check(document []byte) error {
	kind := policy.Identity
	if t.bucket != "" {
		kind = policy.Bucket
	}
	p, err := policy.Parse(document, kind, t.bucket)
	if err != nil || !bytes.Contains(document, []byte(deny)) {
		return err
	}
	return policy.Refusal(p.Check(nil))
}

func (t *translator) storable(r rule) bool {
	actions := r.ourActions()
	return len(actions) == 0 || t.check(encode("", t.render(r, actions...))) == nil
}

func (t *translator) statements(rules []rule) []statement {
	var list []statement
	for i := 0; i < len(rules); i++ {
		r, actions := rules[i], rules[i].ourActions()
		if i+1 < len(rules) && coverAllActions(r, rules[i+1]) {
			i++
			r.resources, actions = sortedSet(slices.Concat(r.resources, rules[i].resources)), []string{"s3:*"}
		}
		if r.deny && r.has("s3:PutObjectTagging") && !r.has("s3:PutObject") { // see impliedStatements
			tagging := r
			tagging.require(condition{"Null", uploadKey, []string{"true"}})
			list = append(list, t.render(tagging, "s3:PutObjectTagging"))
			actions = without(actions, []string{"s3:PutObjectTagging"})
		}
		if len(actions) > 0 {
			list = append(list, t.render(r, actions...))
		}
	}
	return append(list, t.impliedStatements(rules)...)
}

// coverAllActions reports whether one statement for s3:* can stand for two rules. Neither's patterns
// may add a resource to the other.
func coverAllActions(buckets, objects rule) bool {
	return slices.Equal(buckets.actions, minioActions[onBucket]) &&
		slices.Equal(objects.actions, minioActions[onObject]) &&
		buckets.deny == objects.deny && !buckets.except && !objects.except &&
		reflect.DeepEqual(buckets.conditions, objects.conditions) &&
		!slices.ContainsFunc(without(buckets.resources, objects.resources), matchesObjects) &&
		!slices.ContainsFunc(without(objects.resources, buckets.resources),
			func(p string) bool { return !strings.Contains(p, "/") })
}

// impliedStatements allows two things that need no action of their own in MinIO: tags on an upload,
// and the list of the buckets that one may use. Both remain limited by the other statements.
func (t *translator) impliedStatements(rules []rule) []statement {
	allowed := func(actions ...string) bool {
		return slices.ContainsFunc(rules, func(r rule) bool { return !r.deny && slices.ContainsFunc(actions, r.has) })
	}
	var list []statement
	r := rule{resources: []string{t.everything(onObject)}}
	if t.bucket == "" && allowed("s3:ListAllMyBuckets", "s3:ListBucket", "s3:GetBucketLocation") {
		list = append(list, t.render(r, "s3:ListAllMyBuckets"))
	}
	if allowed("s3:PutObject") {
		r.require(present(uploadKey))
		list = append(list, t.render(r, "s3:PutObjectTagging"))
	}
	return list
}

// pack divides statements among as many policies as their size needs.
func pack(statements []statement) [][]statement {
	const room = policy.MaxSize - 128 // the rest is for Version and Id
	var parts [][]statement
	used := room
	var add func(s statement)
	add = func(s statement) {
		size := len(encode("", s))
		if n := len(s.Resource); size > room && n > 1 {
			for s.Resource = range slices.Chunk(s.Resource, (n+1)/2) {
				add(s)
			}
			return
		}
		used += size
		if used > room {
			parts, used = append(parts, nil), size
		}
		parts[len(parts)-1] = append(parts[len(parts)-1], s)
	}
	for _, s := range statements {
		add(s)
	}
	return parts
}
