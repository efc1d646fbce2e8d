package lifecycle

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
	"unicode/utf8"

	"objstore/metadata"
)

// S3's limits.
const (
	MaxRules = 1000
	MaxID    = 255 // characters
)

// The values of Config.MinTransitionSize.
const (
	minSize128K   = "all_storage_classes_128K"
	minSizeVaries = "varies_by_storage_class"
)

// storedVersion is the first byte of the stored form. JSON follows it.
const storedVersion = 1

// Config is a bucket's lifecycle configuration. It keeps the form in which the client wrote it, because tools such as
// Terraform compare what they read with what they sent. A nil pointer is an element that the client left out.
type Config struct {
	Rules []Rule `json:"rules"`
	// MinTransitionSize is the x-amz-transition-default-minimum-object-size header. It has no effect.
	MinTransitionSize string `json:"min_transition_size,omitempty"`
}

// Rule is a filter and the actions for what it matches.
type Rule struct {
	ID      string `json:"id"`
	Enabled bool   `json:"enabled,omitempty"`
	Filter

	Days           *int64     `json:"days,omitempty"`
	Date           *time.Time `json:"date,omitempty"`
	ExpiredMarker  *bool      `json:"expired_marker,omitempty"`
	NoncurrentDays *int64     `json:"noncurrent_days,omitempty"`
	KeepNewer      *int64     `json:"keep_newer,omitempty"` // NewerNoncurrentVersions
	AbortDays      *int64     `json:"abort_days,omitempty"`
}

// FilterForm is the element that holds a filter's conditions.
type FilterForm uint8

// The forms of a filter. Values are part of the stored form.
const (
	InRule   FilterForm = 0 // the deprecated Rule.Prefix, or no filter
	InFilter FilterForm = 1
	InAnd    FilterForm = 2
)

// Filter matches what meets all of its conditions.
type Filter struct {
	Form        FilterForm `json:"form,omitempty"`
	Prefix      *string    `json:"prefix,omitempty"`
	Tags        []Tag      `json:"tags,omitempty"`
	LargerThan  *int64     `json:"larger_than,omitempty"` // bytes
	SmallerThan *int64     `json:"smaller_than,omitempty"`
}

// Tag is a tag that a version must have.
type Tag struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

// Code is an S3 error code.
type Code string

// The codes with which a configuration is refused.
const (
	MalformedXML    Code = "MalformedXML"
	InvalidArgument Code = "InvalidArgument"
	InvalidRequest  Code = "InvalidRequest"
	NotImplemented  Code = "NotImplemented"
)

// Error is why a configuration is refused. The message is for the client.
type Error struct {
	Code    Code
	Message string
}

func (e *Error) Error() string { return e.Message }

func refuse(code Code, format string, args ...any) error {
	return &Error{code, fmt.Sprintf(format, args...)}
}

// inRule adds the rule's position, counted from 1, to a refusal.
func inRule(index int, err error) error {
	if e, ok := errors.AsType[*Error](err); ok {
		return refuse(e.Code, "Lifecycle rule %d: %s", index+1, e.Message)
	}
	return err
}

func orZero[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}

// TransitionHeader returns the x-amz-transition-default-minimum-object-size header, or S3's default for it.
func (c *Config) TransitionHeader() string {
	if c.MinTransitionSize == "" {
		return minSize128K
	}
	return c.MinTransitionSize
}

// Encode validates c and returns its stored form. A refusal is an *Error.
func (c *Config) Encode() ([]byte, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	stored := bytes.NewBuffer([]byte{storedVersion})
	e := json.NewEncoder(stored)
	e.SetEscapeHTML(false)
	if err := e.Encode(c); err != nil {
		return nil, err
	}
	if stored.Len() > metadata.MaxLifecycle {
		return nil, refuse(InvalidRequest, "The lifecycle rules need %d bytes of storage, and the limit is %d. Use fewer or shorter rules.",
			stored.Len(), metadata.MaxLifecycle)
	}
	return stored.Bytes(), nil
}

// Decode reads the stored form. It refuses unknown fields, because a rule without one of its conditions deletes too much.
func Decode(stored []byte) (*Config, error) {
	c, err := decode(stored)
	if err != nil {
		return nil, fmt.Errorf("cannot read the stored lifecycle rules (%s); upgrade this node or put the rules again", err.Error())
	}
	return c, nil
}

func decode(stored []byte) (*Config, error) {
	text, ok := bytes.CutPrefix(stored, []byte{storedVersion})
	if !ok {
		return nil, errors.New("unknown format version")
	}
	c := new(Config)
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(c); err != nil {
		return nil, err
	}
	if len(bytes.TrimSpace(text[d.InputOffset():])) > 0 {
		return nil, errors.New("data follows the rules")
	}
	return c, c.validate()
}

func (c *Config) validate() error {
	switch size := c.TransitionHeader(); {
	case len(c.Rules) == 0:
		return refuse(MalformedXML, "A lifecycle configuration needs at least one rule. Use DeleteBucketLifecycle to remove all rules.")
	case len(c.Rules) > MaxRules:
		return refuse(InvalidRequest, "The lifecycle configuration has %d rules, and the limit is %d.", len(c.Rules), MaxRules)
	case size != minSize128K && size != minSizeVaries:
		return refuse(InvalidRequest, "x-amz-transition-default-minimum-object-size must be %s or %s.", minSize128K, minSizeVaries)
	}
	ids := make(map[string]bool, len(c.Rules))
	for i := range c.Rules {
		r := &c.Rules[i]
		if ids[r.ID] {
			return inRule(i, refuse(InvalidArgument, "Rule ID must be unique. Found same ID for more than one rule."))
		}
		ids[r.ID] = true
		if err := r.validate(); err != nil {
			return inRule(i, err)
		}
	}
	return nil
}

func (r *Rule) validate() error {
	for _, days := range []struct {
		name  string
		value *int64
	}{{"Days", r.Days}, {"NoncurrentDays", r.NoncurrentDays}, {"DaysAfterInitiation", r.AbortDays}} {
		if days.value != nil && (*days.value < 1 || *days.value > math.MaxInt32) {
			return refuse(InvalidArgument, "'%s' must be a positive integer of at most %d.", days.name, math.MaxInt32)
		}
	}
	marker := orZero(r.ExpiredMarker)
	switch {
	case r.ID == "" || utf8.RuneCountInString(r.ID) > MaxID:
		return refuse(InvalidArgument, "ID length should not exceed allowed limit of %d.", MaxID)
	case !r.hasExpiration() && !r.expiresNoncurrent() && r.AbortDays == nil:
		return refuse(InvalidRequest, "At least one action needs to be specified in a rule.")
	case r.Days != nil && r.Date != nil, marker && (r.Days != nil || r.Date != nil):
		return refuse(MalformedXML, "Expiration takes only one of Days, Date and ExpiredObjectDeleteMarker.")
	case r.Date != nil && !r.Date.Truncate(Day).Equal(*r.Date):
		return refuse(InvalidArgument, "'Date' must be at midnight GMT.")
	case orZero(r.KeepNewer) < 0 || orZero(r.KeepNewer) > metadata.MaxKeptNewer, r.expiresNoncurrent() && r.NoncurrentDays == nil && *r.KeepNewer == 0:
		return refuse(InvalidArgument, "'NewerNoncurrentVersions' must be between 1 and %d.", metadata.MaxKeptNewer)
	case marker && !r.prefixOnly():
		return refuse(InvalidRequest, "ExpiredObjectDeleteMarker cannot be specified with Tags or Object Size.")
	case r.AbortDays != nil && !r.prefixOnly():
		return refuse(InvalidRequest, "AbortIncompleteMultipartUpload cannot be specified with Tags or Object Size.")
	}
	return r.Filter.validate()
}

func (r *Rule) hasExpiration() bool { return r.Days != nil || r.Date != nil || r.ExpiredMarker != nil }

func (r *Rule) expiresNoncurrent() bool { return r.NoncurrentDays != nil || r.KeepNewer != nil }

// prefixOnly reports whether the filter can match delete markers and uploads, which have neither tags nor a size.
func (f *Filter) prefixOnly() bool {
	return len(f.Tags) == 0 && f.LargerThan == nil && f.SmallerThan == nil
}

func (f *Filter) validate() error {
	conditions := len(f.Tags)
	for _, present := range []bool{orZero(f.Prefix) != "", f.LargerThan != nil, f.SmallerThan != nil} {
		if present {
			conditions++
		}
	}
	switch {
	case f.Form > InAnd, f.Form == InRule && !f.prefixOnly(), f.Form == InFilter && conditions > 1:
		return refuse(MalformedXML, "Filter takes only one condition. Put several conditions in And.")
	case len(orZero(f.Prefix)) > metadata.MaxKeyLen:
		return refuse(InvalidRequest, "The maximum size of a prefix is %d bytes.", metadata.MaxKeyLen)
	case orZero(f.LargerThan) < 0:
		return refuse(InvalidRequest, "'ObjectSizeGreaterThan' must not be negative.")
	case f.SmallerThan != nil && *f.SmallerThan <= orZero(f.LargerThan):
		return refuse(InvalidRequest, "'ObjectSizeLessThan' must be positive, and greater than 'ObjectSizeGreaterThan'.")
	case len(f.Tags) > metadata.MaxObjectTags:
		return refuse(InvalidRequest, "The filter has %d tags, but an object has at most %d.", len(f.Tags), metadata.MaxObjectTags)
	}
	for i, tag := range f.Tags {
		if tag.Key == "" || utf8.RuneCountInString(tag.Key) > metadata.MaxTagKey || utf8.RuneCountInString(tag.Value) > metadata.MaxTagValue {
			return refuse(InvalidRequest, "A tag needs a key of 1 to %d characters and a value of at most %d.", metadata.MaxTagKey, metadata.MaxTagValue)
		}
		if slices.ContainsFunc(f.Tags[:i], func(other Tag) bool { return other.Key == tag.Key }) {
			return refuse(InvalidRequest, "Duplicate Tag Keys are not allowed.")
		}
	}
	return nil
}
