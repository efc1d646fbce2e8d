package iamimport

import (
	"slices"
	"strings"

	"objstore/iam/policy"
)

const (
	anyValue  = "ForAnyValue:"
	allValues = "ForAllValues:"

	nameKey     = "aws:username"
	existingTag = "s3:ExistingObjectTag/"
)

// condition is one key under one operator. All conditions of a rule must hold.
type condition struct {
	operator, key string
	values        []string
}

func (c condition) negated() bool { return strings.Contains(c.operator, "Not") }

func present(key string) condition { return condition{"Null", key, []string{"false"}} }

// fixedValues is a policy.Context with the values of aws:UserAgent, for a caller with a name.
type fixedValues []string

func (v fixedValues) Values(key string) ([]string, error) {
	if key == policy.KeyUsername {
		return []string{"name"}, nil
	}
	return v, nil
}

// holds evaluates the condition for a key with these values, which are compared exactly.
func (c condition) holds(values ...string) bool {
	c.key = "aws:UserAgent"
	r := rule{actions: []string{"s3:GetObject"}, resources: []string{"*"}, conditions: []condition{c}}
	p, err := policy.Parse(encode("", r.statement()), policy.Identity, "")
	if err != nil {
		return false
	}
	decision, _ := p.Evaluate(&policy.Request{Action: "s3:GetObject", Context: fixedValues(values)})
	return decision == policy.Allow // an error is a Deny
}

// require adds conditions to a rule, or reports false. A statement has room for each pair of
// operator and key only once, so a second one is merged or gets an equivalent operator.
func (r *rule) require(conditions ...condition) bool {
	list := slices.Clone(r.conditions)
	find := func(operator, key string) int {
		return slices.IndexFunc(list, func(c condition) bool { return c.operator == operator && c.key == key })
	}
	for _, c := range conditions {
		switch i := find(c.operator, c.key); {
		case i < 0:
			list = append(list, c)
		case slices.Equal(list[i].values, c.values):
		case c.operator == "Null" || strings.Contains(c.operator, ":"):
			return false
		case c.negated():
			list[i].values = sortedSet(slices.Concat(list[i].values, c.values))
		case find(anyValue+c.operator, c.key) < 0:
			list = append(list, condition{anyValue + c.operator, c.key, c.values})
		default:
			return false
		}
	}
	r.conditions = list
	return true
}

// setConditions translates a Condition block, and reports whether the rule can match anything.
func (t *translator) setConditions(r *rule, block map[string]map[string]texts) bool {
	for _, operator := range sortedKeys(block) {
		for _, key := range sortedKeys(block[operator]) {
			c, ok := t.condition(*r, condition{operator, key, sortedSet(block[operator][key])})
			probe := *r // an Allow has to parse, but may be void
			probe.deny = false
			probe.conditions = []condition{c}
			probe.resources = r.resources[:1]
			ok = ok && t.storable(probe)
			if ok && c.key == nameKey && (t.user != "" || t.bucket != "") {
				if !c.holds(t.user) {
					return false
				}
				continue
			}
			conditions := forMissingKey(c)
			if ok && r.deny && slices.ContainsFunc(conditions, func(c condition) bool { return !c.holds() }) {
				if r.actions = t.actionsWithKey(*r, c.key); len(r.actions) == 0 {
					return false
				}
			}
			probe.deny = r.deny
			probe.actions = r.actions
			probe.conditions = conditions
			if ok && len(conditions) > 0 && t.storable(probe) && r.require(conditions...) {
				continue
			}
			if !r.deny {
				t.skip("the condition %.40q on %.80q cannot be translated, so its Allow is left out", operator, key)
				return false
			}
			t.skip("the condition %.40q on %.80q cannot be translated, so its Deny applies without it", operator, key)
		}
	}
	return true
}

// actionsWithKey returns the actions of a Deny whose requests can have a condition key.
func (t *translator) actionsWithKey(r rule, key string) []string {
	r.resources = []string{t.everything(r.level)}
	r.except = false
	r.conditions = []condition{present(key)}
	if t.storable(r) {
		return r.actions
	}
	t.note("a Deny that depends on %.80q is left out for the actions that never have that key", key)
	return filter(r.actions, func(action string) bool {
		r.actions = []string{action}
		return t.storable(r)
	})
}

// condition translates the operator, key and values of a condition, whose values it overwrites.
func (t *translator) condition(r rule, c condition) (translated condition, ok bool) {
	if qualifier, base, found := strings.Cut(c.operator, ":"); found {
		// MinIO qualifies only string operators, and negates the result for the whole set.
		switch {
		case !strings.HasPrefix(base, "String"):
			c.operator = base
		case c.negated() && qualifier+":" == anyValue:
			c.operator = allValues + base
		case c.negated() && qualifier+":" == allValues:
			c.operator = anyValue + base
		}
	}
	for i, value := range c.values {
		if c.key == "s3:x-amz-copy-source" {
			value = strings.TrimPrefix(value, "/")
		}
		if c.values[i], ok = t.substitute(value); !ok {
			return c, false
		}
	}
	switch tag, isTag := strings.CutPrefix(c.key, existingTag); {
	case isTag && slices.ContainsFunc(r.actions, setsTags):
		c.key = "s3:RequestObjectTag/" + tag
	case c.key == "aws:userid":
		c.key = nameKey
	case strings.EqualFold(c.key, policy.KeyPrincipalType): // MinIO gives service accounts a type of their own
		return c, false
	case c.key == "aws:SourceIp":
		t.note("aws:SourceIp is the address of the connection, unless that is a proxy in OBJ_TRUSTED_PROXIES; " +
			"MinIO believes X-Forwarded-For")
	}
	return c, true
}

// setsTags reports whether MinIO takes the request's tags for the existing ones in this action.
func setsTags(action string) bool { return action == "s3:PutObject" || action == "s3:PutObjectTagging" }

// forMissingKey returns conditions that also agree with MinIO if the request lacks the key, or nil.
func forMissingKey(c condition) []condition {
	switch c.key {
	case "s3:versionid", "aws:Referer", "aws:UserAgent", "s3:signatureversion", "s3:authType":
		// In MinIO these are never missing, but empty.
		switch there := c.holds(""); {
		case there == c.holds():
		case c.operator == "Null":
			return nil
		case there:
			c.operator += "IfExists"
		default:
			return []condition{c, present(c.key)}
		}
	}
	if c.operator == "NumericNotEquals" || c.operator == "DateNotEquals" {
		return []condition{c, present(c.key)}
	}
	return []condition{c}
}

// confusesName reports whether a condition of the rule depends on the case of a user's name.
// MinIO compares names exactly, and objstore does not.
func (r rule) confusesName(name string) bool {
	return slices.ContainsFunc(r.conditions, func(c condition) bool {
		return c.key == nameKey && slices.ContainsFunc(c.values, func(v string) bool {
			return match(v, name) != match(fold(v), fold(name))
		})
	})
}
