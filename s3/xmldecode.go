package s3

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"objstore/bucket/lifecycle"
	"objstore/metadata"
	"objstore/s3/apierr"
)

const (
	maxXMLDepth      = 16   // elements inside each other; no body of S3 has more than 6
	maxXMLAttributes = 16   // of one element; S3 has only namespaces and xsi:type
	maxConfigXMLTags = 4096 // elements of a document without a long list

	// maxXMLMemory is enough for any document, because one with the most text has few valid items.
	// A dev node can lend this much while another caller holds its whole share.
	maxXMLMemory = 12 << 20
)

// xmlLimits bounds one kind of document, and so the memory of a request that brings it.
type xmlLimits struct {
	item     string // the element that it lists, if any
	maxItems int
	tooMany  apierr.Code

	maxElements int // of any name

	// What the request allocates for each item and for each element, apart from their text.
	itemBytes, elementBytes int
}

// limitsOf returns the limits of the document that is decoded into v.
func limitsOf(v any) xmlLimits {
	l := xmlLimits{tooMany: apierr.MalformedXML, maxElements: maxConfigXMLTags, elementBytes: 160}
	switch v := v.(type) {
	case *deleteXML:
		l.item = "Object"
		l.maxItems = MaxDeleteKeys
		l.maxElements = 16 * MaxDeleteKeys
		l.itemBytes, l.elementBytes = 512, 0
	case *completeXML:
		l.item = "Part"
		l.maxItems = metadata.MaxParts
		l.maxElements = 16 * metadata.MaxParts
		l.itemBytes, l.elementBytes = 2*partBytes, 0 // as listed, and as stored
	case *lifecycle.Element:
		l.item = "Rule"
		l.maxItems = lifecycle.MaxRules
		l.maxElements = 48 * lifecycle.MaxRules
		l.itemBytes, l.tooMany = 2048, apierr.InvalidRequest
	case *replicationXML:
		l.item = "Rule"
		l.maxItems = metadata.MaxReplicationFilters
		l.tooMany = apierr.InvalidRequest
	case *corsConfig:
		l.item, l.maxItems = "CORSRule", maxCORSRules
	case *createBucketXML:
		l.item = "Tag"
		l.maxItems = metadata.MaxBucketTags
		l.tooMany = apierr.InvalidTag
	case *taggingXML:
		l.item = "Tag"
		l.maxItems = cmp.Or(v.limit, metadata.MaxBucketTags)
		l.tooMany = apierr.InvalidTag
	}
	return l
}

// memory estimates what a request needs for a document. Its text counts three times: UTF-8 can be
// longer than the original, and errors and commands repeat it.
func (l xmlLimits) memory(length int64, items, elements int) int64 {
	return min(maxXMLMemory, parsedPerByte*length, 3*length+int64(items*l.itemBytes+elements*l.elementBytes))
}

// boundedXML decodes one document, and stops at the first token past a limit: a decoder spends far
// more on tokens than a client on writing them.
type boundedXML struct {
	xmlLimits
	source *xmlSource
	raw    *xml.Decoder

	items, elements int
	open            []string // the elements that have not ended
	closed          string   // the one that ended last
}

// decodeXML reads one document and refuses what follows it.
func decodeXML(r io.Reader, v any) error { return (&boundedXML{xmlLimits: limitsOf(v)}).decode(r, v) }

func (b *boundedXML) decode(r io.Reader, v any) (err error) {
	if b.source, err = newXMLSource(r); err != nil {
		return err
	}
	b.raw = xml.NewDecoder(b.source)
	b.raw.CharsetReader = b.source.declare
	d := xml.NewTokenDecoder(b)
	if err := d.Decode(v); err != nil {
		return b.explain(err)
	}
	for {
		t, err := d.Token()
		_, element := t.(xml.StartElement)
		switch text, _ := t.(xml.CharData); {
		case err == io.EOF: //nolint:errorlint // a wrapped EOF is a broken body
			return nil
		case err != nil:
			return b.explain(err)
		case element || len(bytes.TrimSpace(text)) > 0:
			return b.refuse(apierr.MalformedXML, "the body continues after </%s>", printable(b.closed))
		}
	}
}

// Token implements xml.TokenReader. Raw tokens, because the decoder above matches elements and names.
func (b *boundedXML) Token() (xml.Token, error) {
	b.source.tokenBytes = 0
	t, err := b.raw.RawToken()
	switch t := t.(type) {
	case xml.StartElement:
		err = b.enter(t)
	case xml.EndElement:
		b.open, b.closed = b.open[:max(len(b.open)-1, 0)], t.Name.Local
	}
	if err == io.EOF && len(b.open) > 0 { //nolint:errorlint // a wrapped EOF is a broken body
		err = fmt.Errorf("the body ends before </%s>", printable(b.open[len(b.open)-1]))
	}
	if err != nil {
		return nil, err
	}
	return t, nil
}

func (b *boundedXML) enter(e xml.StartElement) error {
	b.open = append(b.open, e.Name.Local)
	b.elements++
	if e.Name.Local == b.item {
		b.items++
	}
	switch {
	case b.items > b.maxItems:
		return b.refuse(b.tooMany, "too many <%s> elements; the limit is %d", b.item, b.maxItems)
	case b.elements > b.maxElements:
		return fmt.Errorf("too many elements; the limit is %d", b.maxElements)
	case len(b.open) > maxXMLDepth:
		return fmt.Errorf("elements are nested too deeply; the limit is %d", maxXMLDepth)
	case len(e.Attr) > maxXMLAttributes:
		return fmt.Errorf("<%s> has too many attributes; the limit is %d", printable(e.Name.Local), maxXMLAttributes)
	}
	return nil
}

// explain rewords an error of the decoder. It keeps one of the body's reader, which is not the
// document's fault.
func (b *boundedXML) explain(err error) error {
	if e, ok := errors.AsType[*apierr.Error](err); ok {
		return e
	}
	problem := strings.TrimPrefix(err.Error(), "xml: ")
	if syntax, ok := errors.AsType[*xml.SyntaxError](err); ok {
		if problem = syntax.Msg; strings.Contains(problem, "character entity") {
			problem += "; write & as &amp;"
		}
	} else if value, ok := errors.AsType[*strconv.NumError](err); ok {
		expected := "an integer"
		if value.Func == "ParseBool" {
			expected = "true or false"
		} else if errors.Is(err, strconv.ErrRange) {
			expected = "an integer with fewer digits"
		}
		problem = fmt.Sprintf("<%s> must be %s, not %q", printable(b.closed), expected, printable(value.Num))
	} else if errors.Is(err, io.EOF) {
		problem = "the body has no XML element"
	}
	return b.refuse(apierr.MalformedXML, "%.200s", strings.ToValidUTF8(problem, "?"))
}

// refuse returns an error about the place that the decoder has reached.
func (b *boundedXML) refuse(code apierr.Code, format string, args ...any) error {
	line, column := b.raw.InputPos()
	return apierr.Errorf(code, "Invalid XML at line %d, column %d: %s.", line, max(column-1, 1), fmt.Sprintf(format, args...))
}
