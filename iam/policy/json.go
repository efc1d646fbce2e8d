package policy

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// object is a JSON object. Its values are object, []any, string, json.Number, bool or nil.
type object map[string]any

// maxDepth bounds nesting. A list of condition values is at depth 6, or 8 in a wrapper.
const maxDepth = 9

// decodeJSON decodes a document. Unlike json.Unmarshal it refuses duplicate keys, of which one would be ignored.
func decodeJSON(document []byte) (any, error) {
	document = bytes.TrimPrefix(document, []byte("\uFEFF")) // some editors start a file with a byte order mark
	if !utf8.Valid(document) {
		return nil, errors.New("the policy is not valid UTF-8; save the file in that encoding")
	}
	var syntaxErr *json.SyntaxError
	if err := json.Unmarshal(document, new(json.RawMessage)); errors.As(err, &syntaxErr) {
		return nil, describeSyntax(document, syntaxErr)
	}
	dec := json.NewDecoder(bytes.NewReader(document))
	dec.UseNumber()
	return decodeValue(dec, 1)
}

// describeSyntax adds the place to an error, and names a whole character instead of its first byte.
func describeSyntax(document []byte, err *json.SyntaxError) error {
	at := max(0, min(int(err.Offset), len(document))-1)
	// The offset points at the last byte of an invalid character.
	for at > 0 && !utf8.RuneStart(document[at]) && strings.HasPrefix(err.Error(), "invalid character") {
		at--
	}
	before := document[:at]
	line := 1 + bytes.Count(before, []byte("\n"))
	column := 1 + utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:])
	cause := err.Error()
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

func decodeValue(dec *json.Decoder, depth int) (any, error) {
	if depth > maxDepth {
		return nil, errors.New("the policy is nested too deeply")
	}
	tok, err := dec.Token()
	if _, nested := tok.(json.Delim); !nested {
		return tok, err
	}
	isObject := tok == json.Delim('{')
	members, list := object{}, []any{}
	for dec.More() {
		var name string
		if isObject {
			key, err := dec.Token()
			if err != nil {
				return nil, err
			}
			name, _ = key.(string)
			if _, dup := members[name]; dup {
				return nil, fmt.Errorf("%q appears twice in one JSON object; merge the two", name)
			}
		}
		v, err := decodeValue(dec, depth+1)
		if err != nil {
			return nil, err
		}
		if isObject {
			members[name] = v
		} else {
			list = append(list, v)
		}
	}
	if _, err := dec.Token(); err != nil || !isObject {
		return list, err
	}
	return members, nil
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
		case json.Number:
			s, ok = item.String(), scalars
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
