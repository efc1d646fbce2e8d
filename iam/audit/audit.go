// Package audit defines the audit log's events: administrative changes and denied requests.
package audit

import "time"

// Outcome says how an audited request ended.
type Outcome string

// The outcomes.
const (
	Changed Outcome = "changed"
	Allowed Outcome = "allowed" // a request that changes nothing but reveals secrets, such as a backup
	Denied  Outcome = "denied"
	Failed  Outcome = "failed"  // an authorized change that returned an error; it may still have taken effect
	Dropped Outcome = "dropped" // not a request: the log counts the denials that it left out
)

// Event is one line of the audit log. It never holds a secret.
type Event struct {
	Time      time.Time `json:"time"`
	Node      string    `json:"node,omitempty"` // set by the log
	API       string    `json:"api"`            // "s3", "sts", "admin" or "console"
	Outcome   Outcome   `json:"outcome"`
	Action    string    `json:"action"`
	Resource  string    `json:"resource,omitempty"`
	User      string    `json:"user,omitempty"` // empty if the caller is anonymous or not authenticated
	Role      string    `json:"role,omitempty"`
	Subject   string    `json:"subject,omitempty"` // of the token that assumed Role
	AccessKey string    `json:"access_key,omitempty"`
	Remote    string    `json:"remote"`
	RequestID string    `json:"request_id,omitempty"`
	Detail    string    `json:"detail,omitempty"` // what was changed, or why it was denied
}

// Recorder receives events. It is safe for concurrent use.
type Recorder func(Event)
