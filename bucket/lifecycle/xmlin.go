package lifecycle

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Element is an XML element with everything in it. Unlike a struct for encoding/xml, it loses no unknown or repeated child.
type Element struct {
	XMLName  xml.Name
	Text     string    `xml:",chardata"`
	Children []Element `xml:",any"`
}

// field reads one child of an element.
type field struct {
	name     string
	read     func(*Element) error
	repeated bool
}

// FromXML reads a LifecycleConfiguration, and gives an ID to each rule that has none. Encode validates the result. A
// refusal is an *Error.
func FromXML(root *Element) (*Config, error) {
	if root.XMLName.Local != "LifecycleConfiguration" {
		return nil, refuse(MalformedXML, "The document must be a LifecycleConfiguration, not %.64q.", root.XMLName.Local)
	}
	c := new(Config)
	err := root.readChildren(field{name: "Rule", repeated: true, read: func(e *Element) error {
		var r Rule
		if err := r.read(e); err != nil {
			return inRule(len(c.Rules), err)
		}
		if r.ID == "" { // the same document gets the same IDs
			sum := sha256.Sum256(fmt.Append(nil, len(c.Rules), *e))
			r.ID = hex.EncodeToString(sum[:12])
		}
		c.Rules = append(c.Rules, r)
		return nil
	}})
	return c, err
}

func (r *Rule) read(e *Element) error {
	var id, status, oldPrefix *string
	err := e.readChildren(
		leaf("ID", &id, parseText),
		leaf("Status", &status, parseWord),
		leaf("Prefix", &oldPrefix, parseText),
		field{name: "Filter", read: r.Filter.read},
		action("Expiration", leaf("Days", &r.Days, parseInt), leaf("Date", &r.Date, parseDate), leaf("ExpiredObjectDeleteMarker", &r.ExpiredMarker, parseBool)),
		action("NoncurrentVersionExpiration", leaf("NoncurrentDays", &r.NoncurrentDays, parseInt), leaf("NewerNoncurrentVersions", &r.KeepNewer, parseInt)),
		action("AbortIncompleteMultipartUpload", leaf("DaysAfterInitiation", &r.AbortDays, parseInt)),
		field{name: "Transition", read: refuseTransition},
		field{name: "NoncurrentVersionTransition", read: refuseTransition},
	)
	r.ID, r.Enabled = orZero(id), orZero(status) == "Enabled"
	switch {
	case err != nil:
		return err
	case !r.Enabled && orZero(status) != "Disabled":
		return refuse(MalformedXML, "Status must be Enabled or Disabled.")
	case oldPrefix != nil && r.Form != InRule:
		return refuse(MalformedXML, "A rule cannot have both Prefix and Filter. Put the prefix in the filter.")
	case oldPrefix != nil:
		r.Prefix = oldPrefix
	}
	return nil
}

func refuseTransition(e *Element) error {
	return refuse(NotImplemented, "%s is not implemented, because there is only one storage class. Remove it from the rule.", e.XMLName.Local)
}

func (f *Filter) read(e *Element) error {
	f.Form = InFilter
	conditions := []field{leaf("Prefix", &f.Prefix, parseText), {name: "Tag", repeated: true, read: f.readTag},
		leaf("ObjectSizeGreaterThan", &f.LargerThan, parseInt), leaf("ObjectSizeLessThan", &f.SmallerThan, parseInt)}
	and := field{name: "And", read: func(and *Element) error {
		if len(e.Children) > 1 {
			return refuse(MalformedXML, "And must be the only element of its Filter.")
		}
		f.Form = InAnd
		return and.readChildren(conditions...)
	}}
	return e.readChildren(append([]field{and}, conditions...)...)
}

func (f *Filter) readTag(e *Element) error {
	var key, value *string
	err := e.readChildren(leaf("Key", &key, parseText), leaf("Value", &value, parseText))
	f.Tags = append(f.Tags, Tag{orZero(key), orZero(value)})
	return err
}

// readChildren passes each child to its field. It refuses everything else, including text: <Filter>logs/</Filter> must
// not match the whole bucket.
func (e *Element) readChildren(fields ...field) error {
	if strings.TrimSpace(e.Text) != "" {
		return refuse(MalformedXML, "%s must contain elements, not text.", e.XMLName.Local)
	}
	seen := make([]bool, len(fields))
	for i := range e.Children {
		child, at := &e.Children[i], 0
		for at < len(fields) && fields[at].name != child.XMLName.Local {
			at++
		}
		switch {
		case at == len(fields):
			return e.unknown(child)
		case seen[at] && !fields[at].repeated:
			return refuse(MalformedXML, "%s has more than one %s.", e.XMLName.Local, fields[at].name)
		}
		seen[at] = true
		if err := fields[at].read(child); err != nil {
			return err
		}
	}
	return nil
}

func (e *Element) unknown(child *Element) error {
	return refuse(MalformedXML, "The element %.64q is not supported in %s.", child.XMLName.Local, e.XMLName.Local)
}

// action is a field that must have at least one of its own fields.
func action(name string, fields ...field) field {
	return field{name: name, read: func(e *Element) error {
		if len(e.Children) == 0 {
			return refuse(MalformedXML, "%s must contain an element such as %s.", name, fields[0].name)
		}
		return e.readChildren(fields...)
	}}
}

// leaf is a field that has only text. parse returns the value, or else a description of what it expects.
func leaf[T any](name string, to **T, parse func(string) (value T, expected string)) field {
	return field{name: name, read: func(e *Element) error {
		if len(e.Children) > 0 {
			return e.unknown(&e.Children[0])
		}
		value, expected := parse(e.Text)
		if expected != "" {
			return refuse(MalformedXML, "%s must be %s, not %.64q.", name, expected, e.Text)
		}
		*to = &value
		return nil
	}}
}

func parseText(text string) (value, expected string) { return text, "" }

func parseWord(text string) (value, expected string) { return strings.TrimSpace(text), "" }

func parseInt(text string) (value int64, expected string) {
	value, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	if err != nil {
		return 0, "an integer"
	}
	return value, ""
}

func parseBool(text string) (value bool, expected string) {
	value, err := strconv.ParseBool(strings.ToLower(strings.TrimSpace(text)))
	if err != nil {
		return false, "true or false"
	}
	return value, ""
}

// parseDate takes a time without a zone as UTC. s3cmd sends the date as the user typed it.
func parseDate(text string) (value time.Time, expected string) {
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", time.DateOnly} {
		if t, err := time.Parse(layout, strings.TrimSpace(text)); err == nil && t.UTC().Year() >= 1 && t.UTC().Year() <= maxYear {
			return t.UTC(), ""
		}
	}
	return time.Time{}, "a date such as 2030-01-01T00:00:00Z"
}
