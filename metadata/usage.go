package metadata

import (
	"bytes"

	"objstore/internal/oerr"
)

// Usage is what a bucket stores, before erasure coding. Spans start without counts, because format level 1 keeps none.
// OpCountUsage walks their rows in key order, and apply keeps the counts exact for the rows that the walk has passed.
type Usage struct {
	Objects       int64 // keys with a current version
	Versions      int64 // current and noncurrent, without delete markers
	DeleteMarkers int64
	Bytes         int64 // of all versions
	UploadBytes   int64 // of the parts of open uploads
	// Complete is false while the counts cover only some of the rows.
	Complete bool
}

// countRows is how many rows one entry adds to the usage.
const countRows = 1000

func (u *Usage) append(b []byte) []byte {
	for _, n := range [...]int64{u.Objects, u.Versions, u.DeleteMarkers, u.Bytes, u.UploadBytes} {
		b = appendInt(b, n)
	}
	return appendBool(b, u.Complete)
}

func readUsage(d *dec) Usage {
	return Usage{Objects: d.int(), Versions: d.int(), DeleteMarkers: d.int(), Bytes: d.int(), UploadBytes: d.int(), Complete: d.bool()}
}

func (u *Usage) add(d Usage, sign int64) {
	u.Objects += sign * d.Objects
	u.Versions += sign * d.Versions
	u.DeleteMarkers += sign * d.DeleteMarkers
	u.Bytes += sign * d.Bytes
	u.UploadBytes += sign * d.UploadBytes
}

func versionUsage(deleteMarker bool, size int64) Usage {
	if deleteMarker {
		return Usage{DeleteMarkers: 1}
	}
	return Usage{Versions: 1, Bytes: size}
}

// The signs of account.
const (
	added   = 1
	removed = -1
)

// account records that a row was added or removed, if the usage covers that row.
func (t *txn) account(rowKey []byte, sign int64, row Usage) {
	if t.sp.Usage.Complete || string(rowKey[len(t.k.prefix):]) <= t.sp.CountedTo {
		t.sp.Usage.add(row, sign)
		t.dirty = true
	}
}

// checkQuota refuses a command that adds bytes and leaves the bucket above its quota.
func (t *txn) checkQuota(growth int64) error {
	used := t.sp.Usage.Bytes + t.sp.Usage.UploadBytes
	if quota := t.sp.QuotaBytes; quota > 0 && growth > 0 && growth > quota-used {
		return refuse(oerr.QuotaExceeded, "the bucket stores %d bytes, and %d more exceed its quota of %d", used, growth, quota)
	}
	return nil
}

// countUsage extends the usage by up to countRows rows.
func (t *txn) countUsage() error {
	sp := t.sp
	if sp.Usage.Complete {
		return nil
	}
	t.dirty = true
	budget := countRows
	for _, tag := range [...]byte{tagCurrent, tagPart, tagVersion} { // in key order
		lower, upper := t.k.bounds(tag)
		if after := append(append(bytes.Clone(t.k.prefix), sp.CountedTo...), 0); bytes.Compare(after, lower) > 0 {
			lower = after
		}
		if bytes.Compare(lower, upper) >= 0 {
			continue
		}
		err := scan(t.r, lower, upper, func(key, value []byte) (bool, error) {
			row, err := rowUsage(tag, value)
			sp.Usage.add(row, added)
			sp.CountedTo = string(key[len(t.k.prefix):])
			budget--
			return budget > 0, err
		})
		if err != nil || budget == 0 {
			return err
		}
	}
	sp.Usage.Complete, sp.CountedTo = true, ""
	return nil
}

func rowUsage(tag byte, value []byte) (Usage, error) {
	switch tag {
	case tagPart:
		p, err := decodePartRow(value)
		return Usage{UploadBytes: p.Size}, err
	case tagVersion:
		v, _, err := decodeVersionRow(value, "")
		return versionUsage(v.DeleteMarker, v.Size), err
	}
	return Usage{Objects: 1}, nil
}
