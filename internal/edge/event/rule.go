package event

import (
	"encoding/json"
	"fmt"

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
		r := &s.Rules[i]
		r.filter, err = NewFilter(r.Events, r.Prefix, r.Suffix)
	}
	if err != nil {
		return nil, fmt.Errorf("read notification rules: %w", err)
	}
	return s.Rules, nil
}
