package metadata

import (
	"bytes"
	"encoding/binary"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata/host"
)

// The values of Span.Versioning.
const (
	VersioningOff       = 0 // never enabled
	VersioningEnabled   = 1
	VersioningSuspended = 2
)

// Limits of a bucket's settings.
const (
	MaxLifecycle      = 512 << 10 // bytes of the stored rules
	MaxRetentionDays  = 36500
	MaxRetentionYears = 100
)

// LockConfig is a bucket's object lock configuration.
type LockConfig struct {
	Enabled bool
	// Mode, with either Days or Years, is the default retention of new versions.
	Mode        RetentionMode
	Days, Years uint32
}

// retention returns the default retention of a version created at a time in Unix milliseconds.
func (c LockConfig) retention(created int64) Retention {
	if c.Mode == NoRetention {
		return Retention{}
	}
	return Retention{c.Mode, time.UnixMilli(created).UTC().AddDate(int(c.Years), 0, int(c.Days)).UnixMilli()}
}

// BucketSettings are the settings that a bucket's span stores, and that apply enforces.
type BucketSettings struct {
	Versioning uint8
	Lock       LockConfig
	QuotaBytes int64  // limit of Usage.Bytes + Usage.UploadBytes; 0 is none
	Lifecycle  []byte // the rules, which this package does not read; empty is none
	Tags       []Pair
}

// Setting names the field of BucketSettings that OpConfigure changes. Values are part of the log format.
type Setting uint8

// The settings.
const (
	SetVersioning Setting = 1 // InvalidBucketState when it suspends a bucket with object lock or replication
	SetLock       Setting = 2 // InvalidBucketState unless versioning is enabled; object lock cannot be disabled
	SetQuota      Setting = 3
	SetLifecycle  Setting = 4
	SetTags       Setting = 5
	EnableLock    Setting = 6 // enables versioning and object lock, and keeps any default retention
)

func readSetting(d *dec) Setting {
	s := Setting(d.u8())
	if s > EnableLock {
		d.unknownf("read setting %d, expected at most %d", s, EnableLock)
	}
	return s
}

// BucketState is what every object response needs to know about the bucket.
type BucketState struct {
	Versioning uint8
	// Lifecycle identifies the current lifecycle rules among those of all buckets. It is zero if there are none.
	Lifecycle ident.ID
}

// BucketStatus is a bucket's settings and usage.
type BucketStatus struct {
	Bucket      ident.ID
	Settings    BucketSettings // QueryBuckets leaves out Lifecycle and Tags
	LifecycleID ident.ID       // as BucketState.Lifecycle
	Usage       Usage
}

// spanSettings is the part of a span's row that format level 2 adds. A row leaves it out while it is zero.
type spanSettings struct {
	Lock        LockConfig
	QuotaBytes  int64
	LifecycleID ident.ID
	Usage       Usage
	CountedTo   string // while Usage is incomplete: the last row key that it covers, without the span's prefix
}

// settingsBlock starts an encoded spanSettings, and any other block that follows the fields of format level 1.
const settingsBlock = 1

func (s *spanSettings) append(b []byte) []byte {
	b = appendInt(s.Lock.append(append(b, settingsBlock)), s.QuotaBytes)
	return appendStr(s.Usage.append(append(b, s.LifecycleID[:]...)), s.CountedTo)
}

func readSpanSettings(d *dec) spanSettings {
	d.version(settingsBlock)
	s := spanSettings{Lock: readLockConfig(d), QuotaBytes: d.int(), LifecycleID: d.id(), Usage: readUsage(d), CountedTo: d.str()}
	if s == (spanSettings{}) {
		d.failf("read empty span settings, expected none")
	}
	return s
}

func (s *spanState) bucketState() BucketState {
	return BucketState{Versioning: s.Versioning, Lifecycle: s.LifecycleID}
}

func (s *spanState) status() BucketStatus {
	return BucketStatus{Bucket: s.Bucket, LifecycleID: s.LifecycleID, Usage: s.Usage,
		Settings: BucketSettings{Versioning: s.Versioning, Lock: s.Lock, QuotaBytes: s.QuotaBytes}}
}

func (s BucketState) append(b []byte) []byte {
	return append(append(b, s.Versioning), s.Lifecycle[:]...)
}
func readBucketState(d *dec) BucketState { return BucketState{Versioning: d.u8(), Lifecycle: d.id()} }

func (c LockConfig) append(b []byte) []byte {
	b = append(appendBool(b, c.Enabled), byte(c.Mode))
	return binary.AppendUvarint(binary.AppendUvarint(b, uint64(c.Days)), uint64(c.Years))
}

func readLockConfig(d *dec) LockConfig {
	return LockConfig{Enabled: d.bool(), Mode: RetentionMode(d.u8()), Days: d.u32(), Years: d.u32()}
}

func (s *BucketSettings) append(b []byte) []byte {
	b = appendInt(s.Lock.append(append(b, s.Versioning)), s.QuotaBytes)
	return appendList(appendBytes(b, s.Lifecycle), s.Tags, appendPair)
}

func readBucketSettings(d *dec) BucketSettings {
	return BucketSettings{Versioning: d.u8(), Lock: readLockConfig(d), QuotaBytes: d.int(), Lifecycle: d.bytes(), Tags: list(d, minPair, readPair)}
}

const minBucketStatus = 16 + 8 + 16 + 6

func appendBucketStatus(b []byte, s *BucketStatus) []byte {
	b = s.Settings.append(append(b, s.Bucket[:]...))
	return s.Usage.append(append(b, s.LifecycleID[:]...))
}

func readBucketStatus(d *dec) BucketStatus {
	return BucketStatus{Bucket: d.id(), Settings: readBucketSettings(d), LifecycleID: d.id(), Usage: readUsage(d)}
}

func (c *Command) validateSettings() error {
	s := &c.Settings
	switch {
	case c.Setting < SetVersioning || c.Setting > EnableLock:
		return invalid("configure: setting %d, expected %d to %d", c.Setting, SetVersioning, EnableLock)
	case c.Setting == SetVersioning && s.Versioning != VersioningEnabled && s.Versioning != VersioningSuspended:
		return invalid("versioning state %d, expected enabled or suspended", s.Versioning)
	case c.Setting == SetLock && !s.Lock.valid():
		return invalid("object lock must be enabled; a default retention needs a mode, and 1 to %d days or 1 to %d years", MaxRetentionDays, MaxRetentionYears)
	case s.QuotaBytes < 0:
		return invalid("quota of %d bytes, expected 0 or more", s.QuotaBytes)
	case len(s.Lifecycle) > MaxLifecycle:
		return invalid("lifecycle rules of %d bytes, expected at most %d", len(s.Lifecycle), MaxLifecycle)
	}
	return validTags(s.Tags, MaxBucketTags)
}

func (c LockConfig) valid() bool {
	if c.Mode == NoRetention {
		return c == LockConfig{Enabled: true}
	}
	return c.Enabled && c.Mode <= Compliance && (c.Days == 0) != (c.Years == 0) && c.Days <= MaxRetentionDays && c.Years <= MaxRetentionYears
}

// configure changes one setting of the span.
func (t *txn) configure() error {
	s, sp := &t.c.Settings, t.sp
	var err error
	switch t.c.Setting {
	case SetVersioning:
		if sp.Lock.Enabled && s.Versioning != VersioningEnabled {
			return refuse(oerr.InvalidBucketState, "versioning cannot be suspended in a bucket with object lock")
		}
		if sp.Replicates && s.Versioning != VersioningEnabled {
			return refuseSuspension()
		}
		sp.Versioning = s.Versioning
	case SetLock:
		if sp.Versioning != VersioningEnabled {
			return refuse(oerr.InvalidBucketState, "object lock needs versioning to be enabled")
		}
		sp.Lock = s.Lock
	case EnableLock:
		sp.Versioning, sp.Lock.Enabled = VersioningEnabled, true
	case SetQuota:
		sp.QuotaBytes = s.QuotaBytes
	case SetLifecycle:
		sp.LifecycleID = ident.ID{}
		if len(s.Lifecycle) > 0 {
			sp.LifecycleID = t.c.RequestID
		}
		err = t.setDocument(SetLifecycle, len(s.Lifecycle) > 0, appendBytes([]byte{rowVersion}, s.Lifecycle))
	case SetTags:
		err = t.setDocument(SetTags, len(s.Tags) > 0, appendList([]byte{rowVersion}, s.Tags, appendPair))
	}
	if err != nil {
		return err
	}
	t.dirty = true
	return t.countUsage() // a small bucket's quota then applies at once
}

// setDocument writes or removes a c/ row, which holds a setting that is too large for the span's row.
func (t *txn) setDocument(s Setting, present bool, row []byte) error {
	if !present {
		return t.rw.Delete(t.k.setting(s))
	}
	return t.rw.Set(t.k.setting(s), row)
}

// askBucket answers QueryBucket.
func (x *reader) askBucket(a *Answer) error {
	status := x.sp.status()
	for _, s := range [...]Setting{SetLifecycle, SetTags} {
		row, ok, err := x.r.Get(x.k.setting(s))
		if err != nil {
			return err
		}
		if !ok {
			continue
		}
		d := rowDec(row)
		if s == SetLifecycle {
			status.Settings.Lifecycle = d.bytes()
		} else {
			status.Settings.Tags = list(d, minPair, readPair)
		}
		if err := d.end(); err != nil {
			return err
		}
	}
	a.Buckets = []BucketStatus{status}
	return nil
}

// askBuckets answers QueryBuckets. The cursor is the last bucket's ID.
func askBuckets(r host.Reader, q *Query, a *Answer) error {
	lower, upper := []byte{groupSpan}, []byte{groupSpan + 1}
	if q.After != "" {
		lower = successor(append(lower, q.After...))
	}
	if bytes.Compare(lower, upper) >= 0 {
		return nil
	}
	return scan(r, lower, upper, func(_, value []byte) (bool, error) {
		sp, err := decodeSpanState(value)
		if err != nil || sp.Sealed {
			return err == nil, err
		}
		if n := len(a.Buckets); n == q.pageSize() {
			a.Truncated, a.Next = true, string(a.Buckets[n-1].Bucket[:])
			return false, nil
		}
		a.Buckets = append(a.Buckets, sp.status())
		return true, nil
	})
}
