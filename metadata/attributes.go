package metadata

import (
	"crypto/sha256"
	"unicode/utf8"
)

// S3's limits for tags. Lengths are in characters.
const (
	MaxObjectTags = 10
	MaxBucketTags = 50
	MaxTagKey     = 128
	MaxTagValue   = 256
)

// RetentionMode says who may remove a version before its retention ends. Values are part of the format.
type RetentionMode uint8

// The retention modes.
const (
	NoRetention RetentionMode = 0
	Governance  RetentionMode = 1 // a caller with the right to bypass it
	Compliance  RetentionMode = 2 // nobody
)

// Retention protects a version until a time. The zero value is no retention.
type Retention struct {
	Mode  RetentionMode
	Until int64 // Unix milliseconds
}

// LegalHold protects a version for as long as it is on. Values are part of the format.
type LegalHold uint8

// The states of a legal hold.
const (
	HoldUnset LegalHold = 0
	HoldOff   LegalHold = 1
	HoldOn    LegalHold = 2
)

// Lock is a version's object lock.
type Lock struct {
	Retention Retention
	Hold      LegalHold
}

// Protects reports whether the lock forbids removing the version at a time in Unix milliseconds.
func (l Lock) Protects(now int64, bypassGovernance bool) bool {
	return l.Hold == HoldOn || l.Retention.binds(now, bypassGovernance)
}

func (r Retention) binds(now int64, bypassGovernance bool) bool {
	return now < r.Until && (r.Mode == Compliance || !bypassGovernance)
}

// TagsHash identifies a tag list.
func TagsHash(tags []Pair) [sha256.Size]byte { return sha256.Sum256(appendList(nil, tags, appendPair)) }

func (l Lock) append(b []byte) []byte {
	return append(appendInt(append(b, byte(l.Retention.Mode)), l.Retention.Until), byte(l.Hold))
}

func readLock(d *dec) Lock {
	l := Lock{Retention{RetentionMode(d.u8()), d.int()}, LegalHold(d.u8())}
	if l.Retention.Mode > Compliance || l.Hold > HoldOn {
		d.unknownf("read retention mode %d and legal hold %d, expected at most %d and %d", l.Retention.Mode, l.Hold, Compliance, HoldOn)
	}
	return l
}

// A version or upload that has tags, a lock or encryption stores them in an attribute block. These are the block's flags.
const (
	attributeTags = 1 << iota
	attributeLock
	attributeEncryption
	knownAttributes = attributeTags | attributeLock | attributeEncryption
)

func attributeFlags(tags []Pair, lock Lock, enc *Encryption) byte {
	return flagIf(len(tags) > 0, attributeTags) | flagIf(lock != Lock{}, attributeLock) | flagIf(enc.Encrypted(), attributeEncryption)
}

func hasAttributes(tags []Pair, lock Lock, enc *Encryption) bool {
	return attributeFlags(tags, lock, enc) != 0
}

func appendAttributes(b []byte, tags []Pair, lock Lock, enc *Encryption) []byte {
	b = append(b, attributeFlags(tags, lock, enc))
	if len(tags) > 0 {
		b = appendList(b, tags, appendPair)
	}
	if lock != (Lock{}) {
		b = lock.append(b)
	}
	if enc.Encrypted() {
		b = enc.append(b)
	}
	return b
}

func readAttributes(d *dec) (tags []Pair, lock Lock, enc Encryption) {
	flags := d.u8()
	if flags&^knownAttributes != 0 {
		d.unknownf("read attribute flags %#x, expected none but %#x", flags, knownAttributes)
	}
	if flags&attributeTags != 0 {
		tags = list(d, minPair, readPair)
	}
	if flags&attributeLock != 0 {
		lock = readLock(d)
	}
	if flags&attributeEncryption != 0 {
		enc = readEncryption(d)
	}
	if flags == 0 || flags != attributeFlags(tags, lock, &enc) {
		d.failf("read an empty attribute with flags %#x, expected none", flags)
	}
	return tags, lock, enc
}

func flagIf(set bool, flag byte) byte {
	if set {
		return flag
	}
	return 0
}

func validTags(tags []Pair, limit int) error {
	if len(tags) > limit {
		return invalid("%d tags, expected at most %d", len(tags), limit)
	}
	for _, tag := range tags {
		key, value := utf8.RuneCountInString(tag.Name), utf8.RuneCountInString(tag.Value)
		if key == 0 || key > MaxTagKey || value > MaxTagValue {
			return invalid("tag with a key of %d and a value of %d characters, expected 1 to %d and at most %d", key, value, MaxTagKey, MaxTagValue)
		}
	}
	return nil
}

func validAttributes(tags []Pair, lock Lock) error {
	r := lock.Retention
	if r.Mode > Compliance || lock.Hold > HoldOn || r.Until < 0 || (r.Mode == NoRetention) != (r.Until == 0) {
		return invalid("invalid object lock: mode %d until %d, legal hold %d", r.Mode, r.Until, lock.Hold)
	}
	return validTags(tags, MaxObjectTags)
}
