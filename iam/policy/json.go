package policy

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"objstore/internal/base/parse"
)

// object is a JSON object. Its values are object, []any, string, number, bool or nil.
type object map[string]any

// number is a JSON number as it was written.
type number string

// maxDepth bounds nesting. A list of condition values is at depth 6, or 8 in a wrapper.
const maxDepth = 9

// decodeJSON decodes a document. It refuses duplicate keys, of which one would be ignored.
func decodeJSON(document []byte) (any, error) {
	document = parse.TrimBOM(document)
	if !utf8.Valid(document) {
		return nil, errors.New("the policy is not valid UTF-8; save the file in that encoding")
	}
	// A stored policy may escape half of a surrogate pair, which stands for U+FFFD.
	dec := jsontext.NewDecoder(bytes.NewBuffer(document), jsontext.AllowInvalidUTF8(true))
	v, err := decodeValue(dec)
	rest := bytes.TrimLeft(document[dec.InputOffset():], " \t\r\n")
	syntax, invalid := errors.AsType[*jsontext.SyntacticError](err)
	switch {
	case invalid && errors.Is(err, jsontext.ErrDuplicateName):
		return nil, fmt.Errorf("%q appears twice in one JSON object; merge the two", syntax.JSONPointer.LastToken())
	case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
		return nil, describeSyntax(document, len(document), "unexpected end of the text")
	case invalid:
		return nil, describeSyntax(document, int(syntax.ByteOffset), syntax.Err.Error())
	case err == nil && len(rest) > 0:
		return nil, describeSyntax(document, len(document)-len(rest), "more text follows the policy")
	}
	return v, err
}

// describeSyntax adds the place to an error, and names a character that is not ASCII.
func describeSyntax(document []byte, at int, cause string) error {
	before := document[:at]
	line := 1 + bytes.Count(before, []byte("\n"))
	column := 1 + utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:])
	if r, size := utf8.DecodeRune(document[at:]); size > 1 {
		cause = "found " + describeRune(r)
		if strings.ContainsRune(curlyQuotes, r) {
			cause += `; use a straight one (")`
		} else if invisible(r) {
			cause += "; remove it"
		}
	}
	return fmt.Errorf("the policy is not valid JSON: line %d, column %d: %s", line, column, cause)
}

func decodeValue(dec *jsontext.Decoder) (any, error) {
	if dec.StackDepth() >= maxDepth {
		return nil, errors.New("the policy is nested too deeply")
	}
	tok, err := dec.ReadToken()
	if err != nil {
		return nil, err
	}
	switch tok.Kind() {
	case jsontext.KindBeginObject:
		return decodeObject(dec)
	case jsontext.KindBeginArray:
		return decodeList(dec)
	case jsontext.KindString:
		return tok.String(), nil
	case jsontext.KindNumber:
		return number(tok.String()), nil
	case jsontext.KindTrue, jsontext.KindFalse:
		return tok.Bool(), nil
	default:
		return nil, nil
	}
}

func decodeObject(dec *jsontext.Decoder) (object, error) {
	members := object{}
	for {
		tok, err := dec.ReadToken()
		if err != nil || tok.Kind() == jsontext.KindEndObject {
			return members, err
		}
		name := tok.String() // the next read invalidates tok
		if members[name], err = decodeValue(dec); err != nil {
			return nil, err
		}
	}
}

func decodeList(dec *jsontext.Decoder) ([]any, error) {
	list := []any{}
	for dec.PeekKind() != jsontext.KindEndArray {
		v, err := decodeValue(dec)
		if err != nil {
			return nil, err
		}
		list = append(list, v)
	}
	_, err := dec.ReadToken()
	return list, err
}

// names returns o's keys in order, so that a document always gets the same error.
func (o object) names() []string { return slices.Sorted(maps.Keys(o)) }

// only returns an error if o has an element that is not in known.
func (o object) only(known ...string) error {
	for _, name := range o.names() {
		if !slices.Contains(known, name) {
			return fmt.Errorf("unknown element %q; the elements here are %v", name, known)
		}
	}
	return nil
}

// text returns a string element, or "" if o does not have it.
func (o object) text(name string) (string, error) {
	v, present := o[name]
	s, ok := v.(string)
	if present && !ok {
		return "", fmt.Errorf("%s must be a string", name)
	}
	return s, nil
}

// either returns the element name or its negation, such as Action or NotAction. The value is nil if o has neither.
func (o object) either(name string) (v any, negated bool, err error) {
	v, plain := o[name]
	not, negated := o["Not"+name]
	if negated {
		v = not
	}
	switch {
	case plain && negated:
		return nil, false, fmt.Errorf("use only one of %s and Not%s", name, name)
	case (plain || negated) && v == nil:
		return nil, false, fmt.Errorf("%s must not be null", name)
	}
	return v, negated, nil
}

// asList returns the items of a list. A single value stands for a list of one.
func asList(v any) []any {
	if list, ok := v.([]any); ok {
		return list
	}
	return []any{v}
}

// asStrings returns the items of a list that is not empty. With scalars, it also takes numbers and booleans.
func asStrings(element string, v any, scalars bool) ([]string, error) {
	var out []string
	for _, item := range asList(v) {
		s, ok := item.(string)
		switch item := item.(type) {
		case number:
			s, ok = string(item), scalars
		case bool:
			s, ok = strconv.FormatBool(item), scalars
		}
		if !ok {
			return nil, fmt.Errorf("%s must be a string or a list of strings", element)
		}
		out = append(out, s)
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("%s must not be an empty list", element)
	}
	return out, nil
}
