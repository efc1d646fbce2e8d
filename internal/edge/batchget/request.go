package batchget

import (
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"unicode/utf8"

	"objstore/internal/base/parse"
)

const (
	// Query is the query parameter that makes a POST to a bucket a batched GET.
	Query = "objstore-batch"
	// MaxEntries is the most entries that one request may have.
	MaxEntries = 1024
	// MaxRequestBytes holds MaxEntries keys of the greatest length with every byte escaped.
	MaxRequestBytes = 8 << 20

	maxConditionBytes = 1024 // of a version ID or a list of ETags
)

// Request is the JSON body of a batched GET.
type Request struct {
	Head     bool    `json:"head,omitempty"`     // look the entries up, but send no bodies
	Capacity *int64  `json:"capacity,omitempty"` // bytes in the client's buffer; nil is no limit
	Entries  []Entry `json:"entries"`
}

// Entry names an object, or a range of one, and its destination.
type Entry struct {
	Key       string `json:"key"`
	VersionID string `json:"versionId,omitempty"`
	IfMatch   string `json:"ifMatch,omitempty"` // as the If-Match header; quotes are optional
	Offset    int64  `json:"offset,omitempty"`
	Length    *int64 `json:"length,omitempty"` // nil is to the end of the object
	At        *int64 `json:"at,omitempty"`     // nil is after the previous body; see Layout
}

// Clip returns how many bytes a valid entry selects of an object of the given size. ok is false if
// the range cannot be satisfied.
func (e *Entry) Clip(size int64) (length int64, ok bool) {
	if e.Offset > 0 && e.Offset >= size {
		return 0, false
	}
	if e.Length == nil {
		return size - e.Offset, true
	}
	return min(*e.Length, size-e.Offset), true
}

var errTooMany = fmt.Errorf("a batch has at most %d entries; split it", MaxEntries)

// Validate returns the request's first problem. A client must call it before json.Marshal, which
// would turn a key that is not UTF-8 into another key.
func (r *Request) Validate() error {
	switch {
	case len(r.Entries) == 0:
		return errors.New(`"entries" must list at least one entry, such as {"key":"name"}`)
	case len(r.Entries) > MaxEntries:
		return errTooMany
	case negative(r.Capacity):
		return errors.New(`"capacity" is negative; omit it for no limit`)
	}
	for i := range r.Entries {
		if err := r.Entries[i].Validate(); err != nil {
			return fmt.Errorf("entry %d: %w", i, err)
		}
	}
	return nil
}

// Validate returns the entry's first problem.
func (e *Entry) Validate() error {
	switch {
	case e.Key == "":
		return errors.New(`"key" is missing or empty`)
	case !utf8.ValidString(e.Key):
		return errors.New(`"key" is not valid UTF-8`)
	case max(len(e.VersionID), len(e.IfMatch)) > maxConditionBytes:
		return fmt.Errorf(`"versionId" or "ifMatch" exceeds %d bytes`, maxConditionBytes)
	case e.Offset < 0:
		return errors.New(`"offset" is negative; it counts from the start of the object`)
	case negative(e.Length):
		return errors.New(`"length" is negative; omit it to read to the end`)
	case negative(e.At):
		return errors.New(`"at" is negative; omit it to follow the previous body`)
	}
	return nil
}

func negative(n *int64) bool { return n != nil && *n < 0 }

// decodeOptions match names in any letter case, and stop allocating at MaxEntries.
var decodeOptions = json.JoinOptions(
	json.RejectUnknownMembers(true), json.MatchCaseInsensitiveNames(true), jsonv1.MatchCaseSensitiveDelimiter(true),
	json.WithUnmarshalers(json.UnmarshalFromFunc(func(d *jsontext.Decoder, _ *Entry) error {
		if _, decoded := d.StackIndex(d.StackDepth()); decoded >= MaxEntries {
			return errTooMany
		}
		return errors.ErrUnsupported // decode it as usual
	})))

// ParseRequest decodes and validates a request. It refuses unknown fields, because ignoring a
// misspelled "offset" would return the wrong bytes. It also refuses invalid UTF-8 and unpaired
// surrogates, because U+FFFD in their place would name another key. A null field counts as absent.
func ParseRequest(body []byte) (*Request, error) {
	if len(body) > MaxRequestBytes {
		return nil, fmt.Errorf("the body exceeds %d bytes", MaxRequestBytes)
	}
	r := new(Request)
	if err := json.Unmarshal(parse.TrimBOM(body), r, decodeOptions); err != nil {
		return nil, explain(err)
	}
	if err := r.Validate(); err != nil {
		return nil, err
	}
	return r, nil
}

// explain rewords an error of the decoder, whose texts name Go types and quote input of any length.
func explain(err error) error {
	if errors.Is(err, errTooMany) {
		return errTooMany
	}
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		if errors.Is(err, jsontext.ErrDuplicateName) {
			return inEntry(syntax.JSONPointer, fmt.Errorf("%.40q is given twice", syntax.JSONPointer.LastToken()))
		}
		return inEntry(syntax.JSONPointer, fmt.Errorf("invalid JSON at byte %d: %.200s", syntax.ByteOffset, syntax.Err.Error()))
	}
	if mismatch, ok := errors.AsType[*json.SemanticError](err); ok && mismatch.GoType != nil {
		return inEntry(mismatch.JSONPointer, explainMismatch(mismatch))
	}
	return fmt.Errorf("invalid JSON: %.200s", err.Error())
}

func explainMismatch(e *json.SemanticError) error {
	name, isRequest := e.JSONPointer.LastToken(), e.GoType == reflect.TypeFor[Request]()
	switch unknown, kind := errors.Is(e, json.ErrUnknownName), e.GoType.Kind(); {
	case unknown && isRequest:
		return fmt.Errorf("unknown field %.40q; a request has head, capacity and entries", name)
	case unknown:
		return fmt.Errorf("unknown field %.40q; an entry has key, versionId, ifMatch, offset, length and at", name)
	case isRequest:
		return errors.New(`the body must be a JSON object, such as {"entries":[{"key":"name"}]}`)
	case kind == reflect.Struct:
		return errors.New(`expected an object, such as {"key":"name"}`)
	case kind == reflect.Slice:
		return fmt.Errorf("%q must be an array", name)
	case kind == reflect.Bool:
		return fmt.Errorf("%q must be true or false", name)
	case kind == reflect.String:
		return fmt.Errorf("%q must be a string", name)
	}
	return fmt.Errorf("%q must be an integer below 2^63", name)
}

// inEntry adds the entry's index to an error, if its place is in one.
func inEntry(place jsontext.Pointer, err error) error {
	rest, ok := strings.CutPrefix(string(place), "/entries/")
	if !ok {
		return err
	}
	index, _, _ := strings.Cut(rest, "/")
	return fmt.Errorf("entry %.40s: %w", index, err)
}
