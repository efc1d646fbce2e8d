// Package stamp exempts one entry from S3's limit on user metadata.
//
// Migration and replication add a stamp to each copy's metadata, which names the original. If it
// counted, an object that is near the limit could not be copied.
package stamp

import "strings"

const (
	name = "x-amz-meta-objstore-source"

	// maxBytes is several times a usual stamp. Raft apply depends on it from format level 5 on.
	maxBytes = 512
)

// ExemptBytes returns how many bytes of a stored header do not count as user metadata.
func ExemptBytes(header, value string) int {
	if header != name {
		return 0
	}
	return min(UserBytes(header, value), maxBytes)
}

// UserBytes returns S3's measure of a stored header, which is 0 unless it is user metadata.
func UserBytes(header, value string) int {
	const prefix = "x-amz-meta-"
	if len(header) < len(prefix) || !strings.EqualFold(header[:len(prefix)], prefix) {
		return 0
	}
	return len(header) - len(prefix) + len(value)
}
