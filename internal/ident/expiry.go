package ident

// A delete marker has no metadata, yet replication must tell a lifecycle rule's marker from a user's,
// also in another cluster's listing. A marker gets its ID from its request, so a request that expires
// versions has a fixed pattern after its time. 40 random bits keep it unique within its millisecond.
const (
	timeBytes     = 6
	expiryPattern = "\xe8\x91\x7e\xd0\x5a"
)

// AsExpiry returns a request ID whose delete markers are recognized by IsExpiry.
func (id ID) AsExpiry() ID {
	copy(id[timeBytes:], expiryPattern)
	return id
}

// IsExpiry reports whether a lifecycle rule added the delete marker with this ID.
func (id ID) IsExpiry() bool { return id == id.AsExpiry() }
