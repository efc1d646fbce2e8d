package batchget

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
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

// ParseRequest decodes and validates a request. It refuses unknown fields, because ignoring a
// misspelled "offset" would return the wrong bytes. A null field counts as absent.
func ParseRequest(body []byte) (*Request, error) {
	if len(body) > MaxRequestBytes {
		return nil, fmt.Errorf("the body exceeds %d bytes", MaxRequestBytes)
	}
	body = bytes.TrimPrefix(body, []byte("\uFEFF")) // some editors start a file with a byte order mark
	// encoding/json replaces both with U+FFFD, which names another key.
	if !utf8.Valid(body) || hasLoneSurrogate(body) {
		return nil, errors.New("the body has invalid UTF-8 or an unpaired surrogate escape")
	}
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	r := new(Request)
	if err := r.decode(d); err != nil {
		return nil, err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("the body continues after the JSON object")
	}
	if err := r.Validate(); err != nil {
		return nil, err
	}
	return r, nil
}

func (r *Request) decode(d *json.Decoder) error {
	if t, _ := d.Token(); t != json.Delim('{') {
		return errors.New(`the body must be a JSON object, such as {"entries":[{"key":"name"}]}`)
	}
	seen := map[json.Token]bool{}
	for d.More() {
		name, err := d.Token()
		switch {
		case err != nil:
			return explain(err, "")
		case seen[name]:
			return fmt.Errorf("%q is given twice", name)
		case name == "head":
			err = explain(d.Decode(&r.Head), "head")
		case name == "capacity":
			err = explain(d.Decode(&r.Capacity), "capacity")
		case name == "entries":
			err = r.decodeEntries(d)
		default:
			return fmt.Errorf("unknown field %.40q; a request has head, capacity and entries", name)
		}
		if err != nil {
			return err
		}
		seen[name] = true
	}
	_, err := d.Token()
	return explain(err, "")
}

// decodeEntries decodes one entry at a time, so that it stops allocating at the limit.
func (r *Request) decodeEntries(d *json.Decoder) error {
	if t, _ := d.Token(); t != json.Delim('[') {
		return errors.New(`"entries" must be an array`)
	}
	for i := 0; d.More(); i++ {
		if i == MaxEntries {
			return errTooMany
		}
		r.Entries = append(r.Entries, Entry{})
		if err := d.Decode(&r.Entries[i]); err != nil {
			return fmt.Errorf("entry %d: %w", i, explain(err, ""))
		}
	}
	_, err := d.Token()
	return explain(err, "")
}

// explain rewords an error of encoding/json, whose texts name Go types and quote input of any
// length. field names the value that was decoded, unless that is an entry.
func explain(err error, field string) error {
	if err == nil {
		return nil
	}
	if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		field += mismatch.Field
		switch mismatch.Type.Kind() {
		case reflect.Bool:
			return fmt.Errorf("%q must be true or false", field)
		case reflect.String:
			return fmt.Errorf("%q must be a string", field)
		case reflect.Int64:
			return fmt.Errorf("%q must be an integer below 2^63", field)
		default:
			return errors.New(`expected an object, such as {"key":"name"}`)
		}
	}
	if name, ok := strings.CutPrefix(err.Error(), "json: unknown field "); ok {
		return fmt.Errorf("unknown field %.40s; an entry has key, versionId, ifMatch, offset, length and at", name)
	}
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("invalid JSON: %w", err)
}

// hasLoneSurrogate reports whether JSON text escapes half of a UTF-16 surrogate pair. Python writes
// such escapes for file names that are not UTF-8.
func hasLoneSurrogate(text []byte) bool {
	for {
		i := bytes.IndexByte(text, '\\')
		if i < 0 || i == len(text)-1 {
			return false
		}
		switch first := escapedRune(text[i:]); {
		case !utf16.IsSurrogate(first):
			text = text[i+2:]
		case utf16.DecodeRune(first, escapedRune(text[i+escapeLen:])) == utf8.RuneError:
			return true
		default:
			text = text[i+2*escapeLen:]
		}
	}
}

const escapeLen = len(`\u0000`)

// escapedRune returns the value of the \u escape that text starts with, or 0.
func escapedRune(text []byte) rune {
	if len(text) < escapeLen || text[0] != '\\' || text[1] != 'u' {
		return 0
	}
	n, _ := strconv.ParseUint(string(text[2:escapeLen]), 16, 16)
	return rune(n)
}
