package metadata

import "strings"

// MaxOriginText limits each field of an Origin, in bytes.
const MaxOriginText = 255

// Origin says which request caused a change. Gateways send it with every write, because they do not
// know which buckets have subscribers. It adds about 40 bytes. A command without one is logged all
// the same.
type Origin struct {
	RequestID string // as in x-amz-request-id
	Caller    string // the user's name; empty for an anonymous request
	Address   string // the client's IP address
	Replica   bool   // the request said that it came from another store's replication
}

// originVersion is the version of the ops that carry an Origin. It may also have a write ID and a
// stated time. Otherwise it has the effect of the op's newestVersion.
const originVersion = 6

func takesOrigin(op Op) bool {
	switch op {
	case OpPut, OpDelete, OpCompleteUpload, OpDeleteVersion, OpSetTags, OpSetRetention, OpSetLegalHold:
		return true
	}
	return false
}

// SetOrigin sets Origin and PutKind as far as the op has them. It shortens long texts, which must
// never fail a write. Call it only in a cluster at format level 4 or higher.
func (c *Command) SetOrigin(o Origin, putKind ChangeKind) {
	if takesOrigin(c.Op) {
		c.Origin = Origin{clipOrigin(o.RequestID), clipOrigin(o.Caller), clipOrigin(o.Address), o.Replica}
	}
	if c.Op == OpPut || c.Op == OpCompleteUpload { // a large form upload is stored in parts
		c.PutKind = putKind
	}
}

func clipOrigin(text string) string {
	if len(text) <= MaxOriginText {
		return text
	}
	return strings.ToValidUTF8(text[:MaxOriginText], "")
}

func (c *Command) hasOrigin() bool {
	return takesOrigin(c.Op) && (c.Origin != Origin{} || c.PutKind != 0)
}

func (c *Command) validateOrigin() error {
	if o := &c.Origin; max(len(o.RequestID), len(o.Caller), len(o.Address)) > MaxOriginText {
		return invalid("the origin has a text of more than %d bytes", MaxOriginText)
	}
	if c.PutKind > ChangeCopy {
		return invalid("put of kind %d, expected at most %d", c.PutKind, ChangeCopy)
	}
	return nil
}

func (o *Origin) append(b []byte) []byte {
	return appendBool(appendStr(appendStr(appendStr(b, o.RequestID), o.Caller), o.Address), o.Replica)
}

func readOrigin(d *dec) Origin {
	return Origin{RequestID: d.str(), Caller: d.str(), Address: d.str(), Replica: d.bool()}
}

// appendTrailer writes what follows the op's fields. originVersion has the origin, then the version
// whose trailer follows, or 0.
func (c *Command) appendTrailer(b []byte) []byte {
	var inner byte
	if c.hasWriteID() {
		inner = writeIDVersion
	} else if c.statesTime() {
		inner = statedVersion
	}
	if c.hasOrigin() {
		b = append(c.Origin.append(b), byte(c.PutKind), inner)
	}
	switch inner {
	case writeIDVersion:
		return c.appendWriteID(b)
	case statedVersion:
		return appendInt(b, c.StatedTime)
	}
	return b
}

func (c *Command) readTrailer(d *dec, version byte) {
	if version == originVersion {
		c.Origin = readOrigin(d)
		c.PutKind = readChangeKind(d)
		version = d.u8()
		if !c.hasOrigin() {
			d.failf("read an empty origin, expected none")
		}
	} else if version < statedVersion {
		return
	}
	switch {
	case version == writeIDVersion && takesWriteID(c.Op):
		c.readWriteID(d)
	case version == statedVersion && canStateTime(c.Op):
		c.StatedTime = readStatedTime(d)
	case version != 0:
		d.unknownf("read trailer %d after the origin of op %d", version, c.Op)
	}
}
