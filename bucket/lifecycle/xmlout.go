package lifecycle

import (
	"bytes"
	"encoding/xml"
	"fmt"
)

// XML returns the body of GetBucketLifecycleConfiguration.
func (c *Config) XML() []byte {
	w := new(xmlWriter)
	w.WriteString(xml.Header + `<LifecycleConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/">`)
	for i := range c.Rules {
		w.element("Rule", true, func() { c.Rules[i].write(w) })
	}
	w.WriteString("</LifecycleConfiguration>")
	return w.Bytes()
}

func (r *Rule) write(w *xmlWriter) {
	writeLeaf(w, "ID", &r.ID)
	switch conditions := func() { r.Filter.write(w) }; r.Form {
	case InRule:
		conditions()
	case InFilter:
		w.element("Filter", true, conditions)
	case InAnd:
		w.element("Filter", true, func() { w.element("And", true, conditions) })
	}
	status := "Disabled"
	if r.Enabled {
		status = "Enabled"
	}
	writeLeaf(w, "Status", &status)
	w.element("Expiration", r.hasExpiration(), func() {
		writeLeaf(w, "Days", r.Days)
		if r.Date != nil {
			writeLeaf(w, "Date", new(r.Date.UTC().Format("2006-01-02T15:04:05.000Z")))
		}
		writeLeaf(w, "ExpiredObjectDeleteMarker", r.ExpiredMarker)
	})
	w.element("NoncurrentVersionExpiration", r.expiresNoncurrent(), func() {
		writeLeaf(w, "NoncurrentDays", r.NoncurrentDays)
		writeLeaf(w, "NewerNoncurrentVersions", r.KeepNewer)
	})
	w.element("AbortIncompleteMultipartUpload", r.AbortDays != nil, func() { writeLeaf(w, "DaysAfterInitiation", r.AbortDays) })
}

func (f *Filter) write(w *xmlWriter) {
	writeLeaf(w, "Prefix", f.Prefix)
	for _, tag := range f.Tags {
		w.element("Tag", true, func() {
			writeLeaf(w, "Key", &tag.Key)
			writeLeaf(w, "Value", &tag.Value)
		})
	}
	writeLeaf(w, "ObjectSizeGreaterThan", f.LargerThan)
	writeLeaf(w, "ObjectSizeLessThan", f.SmallerThan)
}

type xmlWriter struct{ bytes.Buffer }

func (w *xmlWriter) element(name string, present bool, content func()) {
	if present {
		w.WriteString("<" + name + ">")
		content()
		w.WriteString("</" + name + ">")
	}
}

func writeLeaf[T string | int64 | bool](w *xmlWriter, name string, value *T) {
	w.element(name, value != nil, func() { _ = xml.EscapeText(w, fmt.Append(nil, *value)) }) // a Buffer does not fail
}
