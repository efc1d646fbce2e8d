package migrate

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"slices"
	"strings"
	"time"
)

// element is any XML element. Settings are handled in this form so that an unknown element reaches
// the destination and is refused there. Dropping one could widen a lifecycle rule.
type element struct {
	XMLName  xml.Name
	Text     string    `xml:",chardata"`
	Children []element `xml:",any"`
}

func newElement(name, text string, children ...element) element {
	return element{xml.Name{Local: name}, text, children}
}

func (e element) child(name string) element {
	for _, c := range e.Children {
		if c.XMLName.Local == name {
			return c
		}
	}
	return element{}
}

func (e element) bytes() []byte {
	var b bytes.Buffer
	b.WriteString("<" + e.XMLName.Local + ">")
	if len(e.Children) == 0 {
		_ = xml.EscapeText(&b, []byte(e.Text)) // a Buffer does not fail
	}
	for _, c := range e.Children {
		b.Write(c.bytes())
	}
	b.WriteString("</" + e.XMLName.Local + ">")
	return b.Bytes()
}

// fingerprint is equal for elements that differ only in layout, order and empty elements.
func (e element) fingerprint() string {
	var parts []string
	for _, c := range e.Children {
		if f := c.fingerprint(); f != "" {
			parts = append(parts, f)
		}
	}
	if date, err := time.Parse(time.RFC3339, e.Text); err == nil && e.XMLName.Local == "Date" {
		e.Text = date.UTC().Format(timeLayout)
	}
	if len(e.Children) == 0 && e.Text != "" {
		parts = []string{e.Text}
	}
	if parts == nil {
		return ""
	}
	slices.Sort(parts)
	return digest(append(parts, e.XMLName.Local)...)
}

// fingerprint identifies the meaning of a setting in XML or JSON. It is empty for none.
func fingerprint(doc []byte) string {
	var e element
	var v any
	switch {
	case len(doc) == 0:
		return ""
	case json.Unmarshal(doc, &v) == nil:
		return jsonFingerprint(v)
	case xml.Unmarshal(doc, &e) == nil:
		e.remove("ObjectLockEnabled") // only a default retention counts as a setting
		return e.fingerprint()
	}
	return digest(string(doc))
}

// jsonFingerprint ignores order: the lists of a policy are sets, which MinIO shuffles.
func jsonFingerprint(v any) string {
	var parts []string
	switch v := v.(type) {
	case map[string]any:
		for name, member := range v {
			parts = append(parts, name+":"+jsonFingerprint(member))
		}
	case []any:
		for _, item := range v {
			parts = append(parts, jsonFingerprint(item))
		}
	default:
		parts = []string{fmt.Sprint(v)}
	}
	slices.Sort(parts)
	return digest(parts...)
}

// remove deletes the children with these names, and returns the names of those that had an effect.
func (e *element) remove(names ...string) (removed []string) {
	e.Children = slices.DeleteFunc(e.Children, func(c element) bool {
		found := slices.Contains(names, c.XMLName.Local)
		if found {
			e.Text = "" // the space between the children
			if c.fingerprint() != "" && c.Text != "false" {
				removed = append(removed, c.XMLName.Local)
			}
		}
		return found
	})
	return removed
}

// translateLifecycle leaves out the actions and rules that objstore refuses, and says which. The
// result never deletes more than the original. It is nil if no rule is left.
func translateLifecycle(doc []byte) (translated []byte, dropped []string, err error) {
	var config element
	if err := xml.Unmarshal(doc, &config); err != nil {
		return nil, nil, err
	}
	config.remove("ExpiryUpdatedAt")
	var rules []element
	for _, rule := range config.Children {
		names := rule.remove("Transition", "NoncurrentVersionTransition", "DelMarkerExpiration",
			"AllVersionsExpiration")
		acts := false
		for i := range rule.Children {
			c := &rule.Children[i]
			names = append(names, c.remove("ExpiredObjectAllVersions")...)
			selects := slices.Contains([]string{"ID", "Status", "Filter", "Prefix"}, c.XMLName.Local)
			acts = acts || !selects && c.fingerprint() != ""
		}
		for _, name := range names {
			dropped = append(dropped, fmt.Sprintf("lifecycle rule %q: %s is not supported", rule.child("ID").Text, name))
		}
		if !acts {
			continue
		}
		if _, err := parseLifecycle(newElement("LifecycleConfiguration", "", rule).bytes()); err != nil {
			dropped = append(dropped, fmt.Sprintf("lifecycle rule %q is left out: %s", rule.child("ID").Text,
				strings.TrimPrefix(err.Error(), "Lifecycle rule 1: ")))
		} else {
			rules = append(rules, rule)
		}
	}
	if rules == nil {
		return nil, dropped, nil
	}
	return newElement("LifecycleConfiguration", "", rules...).bytes(), dropped, nil
}

// mayDeny reports whether a policy has anything but Allow statements.
func mayDeny(policy []byte) bool {
	type statement struct{ Effect string }
	var list struct{ Statement []statement }
	if json.Unmarshal(policy, &list) == nil {
		return slices.ContainsFunc(list.Statement, func(s statement) bool { return s.Effect != "Allow" })
	}
	var single struct{ Statement statement }
	return policy != nil && (json.Unmarshal(policy, &single) != nil || single.Statement.Effect != "Allow")
}
