package delivery

import (
	"strings"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

const (
	maxErrorBytes = 1024
	warnInterval  = time.Minute // between two log lines about one subscriber
)

// Fact is what a leader knows about a subscriber besides its rows. It starts afresh in each term.
type Fact struct {
	Group      ident.Group
	Bucket     ident.ID
	Subscriber string
	Kind       metadata.SubscriberKind
	Target     string

	LastError string
	ErrorTime time.Time
	Denied    bool // LastError says that the rule's author lacks a right
	// FailingSince is when delivery began to fail, or zero if it has made progress since.
	FailingSince time.Time

	Delivered uint64 // events, or versions and delete markers
	Bytes     uint64 // of the versions
	Errors    uint64 // failed attempts
}

// Facts returns the facts of all subscribers in the groups that this node leads, in no order.
func (s *Scanner) Facts() (facts []Fact) {
	for _, g := range *s.groups.Load() {
		for _, f := range g.feeds() {
			f.mu.Lock()
			facts = append(facts, f.mu.fact)
			f.mu.Unlock()
		}
	}
	return facts
}

// record adds an outcome to the facts.
func (f *feed) record(o Outcome) {
	now := time.Now()
	f.mu.Lock()
	fact := &f.mu.fact
	fact.Delivered += o.Delivered
	fact.Bytes += o.Bytes
	if !o.Unavailable {
		fact.FailingSince = time.Time{}
	} else if fact.FailingSince.IsZero() {
		fact.FailingSince = now
	}
	if o.Err != nil {
		fact.LastError, fact.ErrorTime = ErrorText(o.Err), now
		fact.Denied = oerr.Is(o.Err, oerr.PermissionDenied)
		fact.Errors++
	}
	text, target := fact.LastError, fact.Target
	f.mu.Unlock()
	if s := f.group.scanner; o.Err != nil && now.Sub(f.warned) >= warnInterval && s.warnings.Allow() {
		f.warned = now
		s.cfg.Log.Warn(f.id.kind.String()+" failed", "bucket", f.bucketName, "target", target, "error", text)
	}
}

// ErrorText returns an error as the status shows it.
func ErrorText(err error) string {
	text := oerr.Message(err)
	return strings.ToValidUTF8(text[:min(len(text), maxErrorBytes)], "")
}
