package metadata

import (
	"encoding/base64"
	"encoding/binary"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// VersionID addresses one version of a key. The zero value addresses the current version.
type VersionID struct {
	Null bool // the key's null version: the one written while versioning was off or suspended
	Seq  uint64
	ID   ident.ID
}

const (
	nullVersionText = "null"
	versionIDBytes  = 8 + len(ident.ID{})
)

// IsZero reports whether id addresses the current version.
func (id VersionID) IsZero() bool { return id == VersionID{} }

// String returns the ID as clients see it: "null", or 32 URL-safe characters. It is empty for the zero value.
func (id VersionID) String() string {
	switch {
	case id.Null:
		return nullVersionText
	case id.IsZero():
		return ""
	}
	// Seq comes first, so that an ID never starts with a hyphen, which command lines take for a flag.
	raw := binary.BigEndian.AppendUint64(make([]byte, 0, versionIDBytes), id.Seq)
	return base64.RawURLEncoding.EncodeToString(append(raw, id.ID[:]...))
}

// ParseVersionID is the inverse of String for IDs that are not empty. The error is InvalidArgument.
func ParseVersionID(text string) (VersionID, error) {
	if text == nullVersionText {
		return VersionID{Null: true}, nil
	}
	if len(text) == base64.RawURLEncoding.EncodedLen(versionIDBytes) {
		if raw, err := base64.RawURLEncoding.DecodeString(text); err == nil && len(raw) == versionIDBytes {
			if id := (VersionID{Seq: binary.BigEndian.Uint64(raw), ID: ident.ID(raw[8:])}); id.Seq != 0 {
				return id, nil
			}
		}
	}
	return VersionID{}, oerr.Errorf("metadata.version_id", oerr.InvalidArgument, "invalid version ID; use null or an ID from a version listing")
}

func versionIDOf(versioned bool, seq uint64, id ident.ID) VersionID {
	if !versioned {
		return VersionID{Null: true}
	}
	return VersionID{Seq: seq, ID: id}
}

// VersionID returns the ID that addresses v.
func (v *Version) VersionID() VersionID { return versionIDOf(v.Versioned, v.Seq, v.ID) }

// VersionID returns the ID of the version that a command wrote, changed or removed. It is zero if there was none.
func (r *Result) VersionID() VersionID {
	if r.Version.IsZero() {
		return VersionID{}
	}
	return versionIDOf(r.Versioned, r.Seq, r.Version)
}

func (id VersionID) append(b []byte) []byte {
	return append(binary.AppendUvarint(appendBool(b, id.Null), id.Seq), id.ID[:]...)
}

func readVersionID(d *dec) VersionID { return VersionID{Null: d.bool(), Seq: d.uv(), ID: d.id()} }
