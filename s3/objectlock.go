package s3

import (
	"encoding/xml"
	"net/http"
	"strings"
	"time"

	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/s3/apierr"
)

const (
	lockModeHeader  = "X-Amz-Object-Lock-Mode"
	lockUntilHeader = "X-Amz-Object-Lock-Retain-Until-Date"
	legalHoldHeader = "X-Amz-Object-Lock-Legal-Hold"

	retainUntilLayout = "2006-01-02T15:04:05.000Z"
)

// lockState holds the lock of a request, once parsed.
type lockState struct {
	parsed bool
	lock   metadata.Lock
	err    error
}

// requestLock returns the retention and legal hold that the request sets, from its headers or its body. It parses them once.
func (q *request) requestLock() (metadata.Lock, error) {
	if s := &q.lock; !s.parsed {
		s.parsed = true
		s.lock, s.err = q.readLock()
	}
	return q.lock.lock, q.lock.err
}

func (q *request) readLock() (lock metadata.Lock, err error) {
	switch {
	case q.op.name == "PutObjectRetention":
		var in retentionXML
		if err = q.readRequiredXML(MaxConfigXML, true, &in); err == nil {
			lock.Retention, err = in.retention(q.h.now())
		}
	case q.op.name == "PutObjectLegalHold":
		var in legalHoldXML
		if err = q.readRequiredXML(MaxConfigXML, true, &in); err == nil {
			lock.Hold, err = in.hold()
		}
	case objectCreations.includes(&q.op.operation):
		lock, err = parseLockHeaders(q.r.Header, q.h.now())
	}
	return lock, err
}

// newObjectAttributes returns the tags and the lock to store with an object that the request creates.
func (q *request) newObjectAttributes() ([]metadata.Pair, metadata.Lock, error) {
	tags, err := q.requestTags()
	if err != nil {
		return nil, metadata.Lock{}, err
	}
	lock, err := q.requestLock()
	if err != nil || lock != (metadata.Lock{Hold: metadata.HoldOff}) {
		return tags, lock, err
	}
	// Some clients send "legal hold OFF" with every upload. A bucket without object lock accepts it and stores nothing.
	status, err := q.bucketStatus()
	if !status.Settings.Lock.Enabled {
		lock = metadata.Lock{}
	}
	return tags, lock, err
}

func parseLockHeaders(h http.Header, now time.Time) (lock metadata.Lock, err error) {
	if hold := h.Get(legalHoldHeader); hold != "" {
		if lock.Hold = parseLegalHold(strings.ToUpper(hold)); lock.Hold == metadata.HoldUnset {
			return lock, invalidHeader(legalHoldHeader, "ON or OFF")
		}
	}
	mode, until := h.Get(lockModeHeader), h.Get(lockUntilHeader)
	switch {
	case mode == "" && until == "":
		return lock, nil
	case mode == "" || until == "":
		return lock, apierr.Errorf(apierr.InvalidArgument, "x-amz-object-lock-retain-until-date and x-amz-object-lock-mode must both be supplied.")
	}
	if lock.Retention.Mode = parseRetentionMode(strings.ToUpper(mode)); lock.Retention.Mode == metadata.NoRetention {
		return lock, invalidHeader(lockModeHeader, "GOVERNANCE or COMPLIANCE")
	}
	lock.Retention.Until, err = parseRetainUntil(until, now, apierr.InvalidArgument)
	return lock, err
}

// parseRetainUntil returns a future ISO 8601 time in Unix milliseconds. malformed is the code for other text.
func parseRetainUntil(text string, now time.Time, malformed apierr.Code) (int64, error) {
	for _, layout := range [...]string{time.RFC3339, "2006-01-02T15:04:05Z0700", "20060102T150405Z0700"} {
		t, err := time.Parse(layout, strings.TrimSpace(text))
		if err != nil || t.UTC().Year() > 9999 {
			continue
		}
		if t.UnixMilli() <= now.UnixMilli() {
			return 0, apierr.Errorf(apierr.InvalidArgument, "The retain until date must be in the future.").With("ArgumentValue", printable(text))
		}
		return t.UnixMilli(), nil
	}
	return 0, apierr.Errorf(malformed, "The retain until date must be an ISO 8601 time with a zone, such as 2040-01-31T12:00:00Z.").With("ArgumentValue", printable(text))
}

// parseRetentionMode returns NoRetention for an unknown name.
func parseRetentionMode(name string) metadata.RetentionMode {
	switch name {
	case "GOVERNANCE":
		return metadata.Governance
	case "COMPLIANCE":
		return metadata.Compliance
	}
	return metadata.NoRetention
}

func retentionModeName(mode metadata.RetentionMode) string {
	return [...]string{metadata.Governance: "GOVERNANCE", metadata.Compliance: "COMPLIANCE"}[mode]
}

// parseLegalHold returns HoldUnset for an unknown name.
func parseLegalHold(name string) metadata.LegalHold {
	switch name {
	case "ON":
		return metadata.HoldOn
	case "OFF":
		return metadata.HoldOff
	}
	return metadata.HoldUnset
}

func legalHoldName(hold metadata.LegalHold) string {
	return [...]string{metadata.HoldOn: "ON", metadata.HoldOff: "OFF"}[hold]
}

type retentionXML struct {
	XMLName xml.Name     `xml:"Retention"`
	Mode    string       `xml:"Mode"`
	Until   string       `xml:"RetainUntilDate"`
	Other   []unknownXML `xml:",any"`
}

// retention returns zero for an empty document, which removes the retention.
func (in *retentionXML) retention(now time.Time) (r metadata.Retention, err error) {
	if err := refuseUnknown("Retention", in.Other); err != nil || (in.Mode == "" && in.Until == "") {
		return r, err
	}
	if r.Mode = parseRetentionMode(in.Mode); r.Mode == metadata.NoRetention {
		return r, apierr.Errorf(apierr.MalformedXML, "The retention Mode must be GOVERNANCE or COMPLIANCE.")
	}
	r.Until, err = parseRetainUntil(in.Until, now, apierr.MalformedXML)
	return r, err
}

type legalHoldXML struct {
	XMLName xml.Name     `xml:"LegalHold"`
	Status  string       `xml:"Status"`
	Other   []unknownXML `xml:",any"`
}

func (in *legalHoldXML) hold() (metadata.LegalHold, error) {
	hold := parseLegalHold(in.Status)
	if hold == metadata.HoldUnset {
		return hold, apierr.Errorf(apierr.MalformedXML, "The legal hold Status must be ON or OFF.")
	}
	return hold, refuseUnknown("LegalHold", in.Other)
}

// setLockHeaders adds the parts of a version's lock that the caller may read.
func (q *request) setLockHeaders(lock metadata.Lock) {
	if r := lock.Retention; r.Mode != metadata.NoRetention && q.mayAlso("s3:GetObjectRetention") {
		q.w.set(lockModeHeader, retentionModeName(r.Mode))
		q.w.set(lockUntilHeader, time.UnixMilli(r.Until).UTC().Format(retainUntilLayout))
	}
	if lock.Hold != metadata.HoldUnset && q.mayAlso("s3:GetObjectLegalHold") {
		q.w.set(legalHoldHeader, legalHoldName(lock.Hold))
	}
}

// storedLock returns the lock of the request's version, in a bucket that must have object lock.
func (q *request) storedLock() (metadata.Lock, error) {
	config, err := q.lockConfig()
	if err != nil {
		return metadata.Lock{}, err
	}
	if !config.Enabled {
		return metadata.Lock{}, oerr.Errorf("s3.lock", oerr.LockNotEnabled, "object lock is not enabled for bucket %q", q.bucket)
	}
	v, err := q.stat()
	if err != nil {
		return metadata.Lock{}, err
	}
	return v.Lock, nil
}

func getRetention(q *request) error {
	lock, err := q.storedLock()
	if err != nil {
		return err
	}
	if lock.Retention.Mode == metadata.NoRetention {
		return apierr.New(apierr.NoSuchObjectLockConfiguration)
	}
	x := newXML()
	x.raw("<Retention" + xmlNS + ">")
	x.elem("Mode", retentionModeName(lock.Retention.Mode))
	x.time("RetainUntilDate", lock.Retention.Until)
	x.close("Retention")
	return q.sendXML(http.StatusOK, x)
}

func getLegalHold(q *request) error {
	lock, err := q.storedLock()
	if err != nil {
		return err
	}
	if lock.Hold == metadata.HoldUnset {
		return apierr.New(apierr.NoSuchObjectLockConfiguration)
	}
	x := newXML()
	x.raw("<LegalHold" + xmlNS + ">")
	x.elem("Status", legalHoldName(lock.Hold))
	x.close("LegalHold")
	return q.sendXML(http.StatusOK, x)
}

func putRetention(q *request) error {
	lock, err := q.requestLock()
	if err != nil {
		return err
	}
	if err := q.updateVersion(&object.UpdateRequest{Retention: &lock.Retention, BypassGovernance: q.access.bypass}); err != nil {
		return err
	}
	return q.sendEmpty(http.StatusOK)
}

func putLegalHold(q *request) error {
	lock, err := q.requestLock()
	if err != nil {
		return err
	}
	if err := q.updateVersion(&object.UpdateRequest{Hold: &lock.Hold}); err != nil {
		return err
	}
	return q.sendEmpty(http.StatusOK)
}
