package copier

import (
	"bytes"
	"encoding/xml"
	"slices"
	"time"
)

// Element is any XML element. Settings are handled in this form so that an unknown element reaches
// the destination and is refused there. Dropping one could widen a lifecycle rule.
type Element struct {
	XMLName  xml.Name
	Text     string    `xml:",chardata"`
	Children []Element `xml:",any"`
}

// NewElement returns an element with either text or children.
func NewElement(name, text string, children ...Element) Element {
	return Element{xml.Name{Local: name}, text, children}
}

// Child returns the first child of this name, or zero.
func (e Element) Child(name string) Element {
	for _, c := range e.Children {
		if c.XMLName.Local == name {
			return c
		}
	}
	return Element{}
}

// Bytes encodes the element, without namespaces.
func (e Element) Bytes() []byte {
	var b bytes.Buffer
	b.WriteString("<" + e.XMLName.Local + ">")
	if len(e.Children) == 0 {
		_ = xml.EscapeText(&b, []byte(e.Text)) // a Buffer does not fail
	}
	for _, c := range e.Children {
		b.Write(c.Bytes())
	}
	b.WriteString("</" + e.XMLName.Local + ">")
	return b.Bytes()
}

// Fingerprint is equal for elements that differ only in layout, order and empty elements.
func (e Element) Fingerprint() string { return Written.Fingerprint(e) }

// Fingerprint is Element.Fingerprint in this form.
func (f Form) Fingerprint(e Element) string {
	var parts []string
	for _, c := range e.Children {
		if part := f.Fingerprint(c); part != "" {
			parts = append(parts, part)
		}
	}
	if date, err := time.Parse(time.RFC3339, e.Text); err == nil && e.XMLName.Local == "Date" {
		e.Text = date.UTC().Format(TimeLayout)
	}
	if len(e.Children) == 0 && e.Text != "" {
		parts = []string{e.Text}
	}
	if parts == nil {
		return ""
	}
	slices.Sort(parts)
	return f.Digest(append(parts, e.XMLName.Local)...)
}

// Remove deletes the children with these names, and returns the names of those that had an effect.
func (e *Element) Remove(names ...string) (removed []string) {
	e.Children = slices.DeleteFunc(e.Children, func(c Element) bool {
		found := slices.Contains(names, c.XMLName.Local)
		if found {
			e.Text = "" // the space between the children
			if c.Fingerprint() != "" && c.Text != "false" {
				removed = append(removed, c.XMLName.Local)
			}
		}
		return found
	})
	return removed
}
