package policy

import (
	"errors"
	"fmt"
	"strings"
)

// condition is one key under one operator of a Condition block.
type condition struct {
	operator
	set      setOperator
	ifExists bool
	key      string
	keyName  string    // as written
	anyCase  string    // for a tag, the key that asks for its name in any case
	operands []operand // alternatives
}

// setOperator says how a key with several values is compared.
type setOperator uint8

const (
	noSetOperator setOperator = iota
	forAnyValue
	forAllValues
)

func (ps *parser) parseConditions(v any) ([]condition, error) {
	block, ok := v.(object)
	if !ok {
		return nil, errors.New("the Condition must be a JSON object")
	}
	var out []condition
	for _, name := range block.names() {
		base, err := parseOperator(name)
		if err != nil {
			return nil, err
		}
		keys, _ := block[name].(object)
		if len(keys) == 0 {
			return nil, fmt.Errorf("%s must be a JSON object with at least one condition key", name)
		}
		for _, key := range keys.names() {
			c := base
			if c.key, err = parseKey(key); err != nil {
				return nil, err
			}
			c.keyName = key
			if strings.Contains(key, "/") {
				c.anyCase = c.key + anyCaseMark
			}
			if err := c.parseOperands(keys[key], ps.variables); err != nil {
				return nil, fmt.Errorf("%s %q: %w", name, key, err)
			}
			out = append(out, c)
		}
	}
	return out, nil
}

// parseOperator parses a name such as ForAnyValue:StringLikeIfExists.
func parseOperator(name string) (condition, error) {
	var c condition
	base := name
	if rest, ok := strings.CutPrefix(name, "ForAnyValue:"); ok {
		base, c.set = rest, forAnyValue
	} else if rest, ok := strings.CutPrefix(name, "ForAllValues:"); ok {
		base, c.set = rest, forAllValues
	}
	base, c.ifExists = strings.CutSuffix(base, "IfExists")
	var known bool
	if c.operator, known = operators[base]; !known || (c.family == null && base != name) {
		return c, fmt.Errorf("condition operator %q is not supported; docs/authentication.md lists the operators", name)
	}
	return c, nil
}

func (c *condition) parseOperands(v any, variables bool) error {
	texts, err := asStrings("the value", v, true)
	if err != nil {
		return err
	}
	for _, written := range texts {
		text := written
		if c.key == KeyPrincipalARN {
			text = iamAccount.ReplaceAllString(text, "arn:aws:iam:::")
		}
		o, err := c.family.parseOperand(text, variables)
		if err != nil {
			return err
		}
		o.text, o.fold = written, c.comparesUser(o.patterns)
		for _, p := range o.patterns {
			for i := 0; o.fold && i < len(p); i++ {
				p[i].text, p[i].fold = lower(p[i].text), true
			}
		}
		c.operands = append(c.operands, o)
	}
	if c.key == KeySSEKMSKeyID {
		return c.reduceKeyIDs(variables)
	}
	return nil
}

// comparesUser reports whether the key is the caller's name, or a tag that is compared with just
// that name. A name inside a prefix is part of an object's key, where case matters.
func (c *condition) comparesUser(operand []pattern) bool {
	key := c.key
	if c.anyCase != "" && len(operand) == 1 && len(operand[0]) == 1 {
		key = operand[0][0].key
	}
	return key == KeyUsername || key == KeyPrincipalARN
}

// holds evaluates the condition of a statement with the given effect. A Deny on a tag also holds
// if it does for that tag's name in any case. So another spelling never gains access.
func (c *condition) holds(e *evaluation, effect Decision) (bool, error) {
	values, err := e.lookup(c.key)
	if err != nil {
		return false, err
	}
	ok, err := c.holdsFor(e, effect, values)
	if ok || err != nil || effect != Deny || c.anyCase == "" {
		return ok, err
	}
	if values, err = e.lookup(c.anyCase); err != nil || len(values) == 0 {
		return false, err
	}
	return c.holdsFor(e, effect, values)
}

func (c *condition) holdsFor(e *evaluation, effect Decision, values []string) (_ bool, err error) {
	if c.family == null {
		e.steps -= len(c.operands)
		for i := range c.operands {
			if c.operands[i].truth == (len(values) == 0) {
				return true, nil
			}
		}
		return false, nil
	}
	if len(values) == 0 && c.ifExists {
		return true, nil
	}
	// Without a set operator, a negated operator is the exact opposite of the plain one. It holds for a missing key.
	all := c.set == forAllValues || (c.set == noSetOperator && c.negated)
	for _, text := range values {
		var ok bool
		if v, valid := c.family.parseValue(text); valid {
			if ok, err = c.matches(e, text, &v); err != nil {
				return false, err
			}
			ok = ok != c.negated
		} else {
			// A value that cannot be compared must neither gain an Allow nor escape a Deny.
			ok = effect == Deny
		}
		if ok != all {
			return ok, nil
		}
	}
	return all, nil
}

// matches reports whether a request's value matches any operand, before negation.
func (c *condition) matches(e *evaluation, text string, v *scalar) (bool, error) {
	e.steps -= len(c.operands)
	if err := e.checkSteps(); err != nil {
		return false, err
	}
	folded := ""
	for i := range c.operands {
		value := text
		if c.operands[i].fold {
			if folded == "" {
				folded = lower(text)
			}
			value = folded
		}
		if ok, err := c.compare(e, value, v, &c.operands[i]); ok || err != nil {
			return ok, err
		}
	}
	return false, nil
}
