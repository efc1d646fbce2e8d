package event

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"slices"
	"strings"

	"objstore/internal/format/frozentext"
)

const (
	rootName  = "NotificationConfiguration"
	namespace = "http://s3.amazonaws.com/doc/2006-03-01/"

	maxNameBytes = 255 // of an ID or an ARN
)

// Errors of Element.Rules that S3 tells apart from an invalid value.
var (
	ErrMalformed   = errors.New("malformed XML")
	ErrEventBridge = errors.New("EventBridge is not implemented; send the events to a webhook or NATS target")
)

// Element is an XML element with everything in it. A struct would drop a misspelled filter, and
// the rule would then select the whole bucket.
type Element struct {
	XMLName  xml.Name
	Text     string    `xml:",chardata"`
	Children []Element `xml:",any"`
}

// Rules reads a NotificationConfiguration. A rule without an ID gets one, or is dropped if it
// repeats an earlier rule, so that `mc event add` can run twice.
func (e *Element) Rules() (Rules, error) {
	if e.XMLName.Local != rootName {
		return nil, fmt.Errorf("%w: the root must be %s, not %.64q", ErrMalformed, rootName, e.XMLName.Local)
	}
	if len(e.all("EventBridgeConfiguration")) > 0 {
		return nil, ErrEventBridge
	}
	if err := e.validate(); err != nil {
		return nil, err
	}
	if len(e.Children) > MaxRules {
		return nil, fmt.Errorf("it has %d rules; the limit is %d", len(e.Children), MaxRules)
	}
	var rules Rules
	for i, child := range e.Children {
		r, err := child.rule()
		if err != nil {
			return nil, fmt.Errorf("rule %d: %w", i+1, err)
		}
		if r.ID == "" {
			if slices.ContainsFunc(rules, func(o Rule) bool { return o.ARN == r.ARN && o.filter == r.filter }) {
				continue
			}
			quote := frozentext.Unicode17.Quote // The same rule must get the same ID in every release.
			sum := sha256.Sum256(fmt.Appendf(nil, "%d %q %q %s %s", i, r.ARN, r.Events, quote(r.Prefix), quote(r.Suffix)))
			r.ID = hex.EncodeToString(sum[:12])
		}
		if slices.ContainsFunc(rules, func(o Rule) bool { return o.ID == r.ID }) {
			return nil, fmt.Errorf("rule %d: another rule has the Id %.64q", i+1, r.ID)
		}
		r.Index = len(rules)
		rules = append(rules, r)
	}
	return rules, nil
}

// schema lists the children that an element may have. Other elements hold only text.
var schema = map[string]struct{ once, repeated []string }{
	rootName:                     {nil, []string{"QueueConfiguration", "TopicConfiguration", "CloudFunctionConfiguration"}},
	"QueueConfiguration":         {[]string{"Id", "Queue", "Filter"}, []string{"Event"}},
	"TopicConfiguration":         {[]string{"Id", "Topic", "Filter"}, []string{"Event"}},
	"CloudFunctionConfiguration": {[]string{"Id", "CloudFunction", "Filter"}, []string{"Event"}},
	"Filter":                     {[]string{"S3Key"}, nil},
	"S3Key":                      {nil, []string{"FilterRule"}},
	"FilterRule":                 {[]string{"Name", "Value"}, nil},
}

func (e *Element) validate() error {
	parent := e.XMLName.Local
	allowed, hasChildren := schema[parent]
	if hasChildren && strings.TrimSpace(e.Text) != "" {
		return fmt.Errorf("%w: %s must contain elements, not text", ErrMalformed, parent)
	}
	for _, child := range e.Children {
		switch name := child.XMLName.Local; {
		case slices.Contains(allowed.repeated, name):
		case !slices.Contains(allowed.once, name):
			return fmt.Errorf("%w: the element %.64q is not supported in %s", ErrMalformed, name, parent)
		case len(e.all(name)) > 1:
			return fmt.Errorf("%w: %s has more than one %s", ErrMalformed, parent, name)
		}
		if err := child.validate(); err != nil {
			return err
		}
	}
	return nil
}

func (e *Element) all(name string) (found []*Element) {
	for i := range e.Children {
		if e.Children[i].XMLName.Local == name {
			found = append(found, &e.Children[i])
		}
	}
	return found
}

// child returns an empty element if there is none of this name.
func (e *Element) child(name string) *Element {
	if found := e.all(name); len(found) > 0 {
		return found[0]
	}
	return new(Element)
}

func (e *Element) rule() (r Rule, err error) {
	r.ID, r.Element = e.child("Id").Text, strings.TrimSuffix(e.XMLName.Local, "Configuration")
	r.ARN = strings.TrimSpace(e.child(r.Element).Text)
	switch {
	case r.ARN == "":
		return r, fmt.Errorf("%s must hold the ARN of a target", r.Element)
	case max(len(r.ID), len(r.ARN)) > maxNameBytes:
		return r, fmt.Errorf("the Id and the ARN may have at most %d bytes each", maxNameBytes)
	}
	for _, event := range e.all("Event") {
		if name := strings.TrimSpace(event.Text); !slices.Contains(r.Events, name) {
			r.Events = append(r.Events, name)
		}
	}
	unset := map[string]*string{"prefix": &r.Prefix, "suffix": &r.Suffix}
	for _, f := range e.child("Filter").child("S3Key").Children {
		name := strings.ToLower(strings.TrimSpace(f.child("Name").Text))
		if unset[name] == nil {
			return r, fmt.Errorf("unexpected filter rule %.64q; a filter has at most one prefix and one suffix", name)
		}
		*unset[name] = f.child("Value").Text
		delete(unset, name)
	}
	err = r.compile()
	return r, err
}

// XML returns the NotificationConfiguration, with the rules in the order of Rule.Index.
func (rules Rules) XML() ([]byte, error) {
	var root Element
	for _, r := range slices.SortedFunc(slices.Values(rules), func(a, b Rule) int { return a.Index - b.Index }) {
		e := root.add(r.Element+"Configuration", "")
		e.add("Id", r.ID)
		e.add(r.Element, r.ARN)
		for _, name := range r.Events {
			e.add("Event", name)
		}
		if r.Prefix+r.Suffix != "" {
			key := e.add("Filter", "").add("S3Key", "")
			key.addFilterRule("prefix", r.Prefix) // mc knows these names only in lower case
			key.addFilterRule("suffix", r.Suffix)
		}
	}
	document, err := xml.Marshal(root.Children)
	return fmt.Appendf(nil, "%s<%s xmlns=%q>%s</%[2]s>", xml.Header, rootName, namespace, document), err
}

// add returns the new child, which is valid until e gets another.
func (e *Element) add(name, text string) *Element {
	e.Children = append(e.Children, Element{XMLName: xml.Name{Local: name}, Text: text})
	return &e.Children[len(e.Children)-1]
}

func (e *Element) addFilterRule(name, value string) {
	if value != "" {
		rule := e.add("FilterRule", "")
		rule.add("Name", name)
		rule.add("Value", value)
	}
}
