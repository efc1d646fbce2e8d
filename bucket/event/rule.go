package event

import (
	"encoding/json"
	"fmt"
	"strings"

	"objstore/metadata"
)

// MaxRules is the limit for one bucket, as in S3.
const MaxRules = 100

// Rule sends some of a bucket's events to one target. It keeps the client's spelling, because tools
// such as Terraform compare what they read with what they wrote.
type Rule struct {
	Index   int      `json:"index"` // among all rules of the bucket
	ID      string   `json:"id"`
	Element string   `json:"element"` // that holds the ARN: Queue, Topic or CloudFunction
	ARN     string   `json:"arn"`
	Events  []string `json:"events"`
	Prefix  string   `json:"prefix,omitempty"`
	Suffix  string   `json:"suffix,omitempty"`

	filter Filter
}

func (r *Rule) compile() (err error) {
	r.filter, err = NewFilter(r.Events, r.Prefix, r.Suffix)
	r.filter.prefix = spellings(r.Prefix)
	r.filter.suffix = spellings(r.Suffix)
	return err
}

// Rules come from Element.Rules or Decode.
type Rules []Rule

// Match returns the first rule that selects c, or nil.
func (rules Rules) Match(c *metadata.Change) *Rule {
	for i := range rules {
		if rules[i].filter.Match(c) {
			return &rules[i]
		}
	}
	return nil
}

// Prefixes returns the main spelling of each rule's prefix. The author needs the right to those.
func (rules Rules) Prefixes() (all []string) {
	for i := range rules {
		all = append(all, rules[i].filter.prefix.main)
	}
	return all
}

// Selects reports whether a rule selects c. If only the other spelling of its prefix does, hides can
// rule that out: the author of "a+b/" need not have the right to "a b/".
func (rules Rules) Selects(c *metadata.Change, hides func(main, other string) bool) bool {
	for i := range rules {
		f := &rules[i].filter
		if f.Match(c) && (strings.HasPrefix(c.Key, f.prefix.main) || !hides(f.prefix.main, f.prefix.other)) {
			return true
		}
	}
	return false
}

const storedVersion = 1

type stored struct {
	Version int   `json:"version"`
	Rules   Rules `json:"rules"`
}

// Encode returns the rules of one target as the Config of its subscriber.
func (rules Rules) Encode() ([]byte, error) { return json.Marshal(stored{storedVersion, rules}) }

// Decode is the inverse of Encode.
func Decode(config []byte) (Rules, error) {
	var s stored
	err := json.Unmarshal(config, &s)
	if err == nil && s.Version != storedVersion {
		err = fmt.Errorf("unknown version %d", s.Version)
	}
	for i := 0; err == nil && i < len(s.Rules); i++ {
		err = s.Rules[i].compile()
	}
	if err != nil {
		return nil, fmt.Errorf("read notification rules: %w", err)
	}
	return s.Rules, nil
}
