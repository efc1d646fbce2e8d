package event

import (
	"crypto/md5"
	"encoding/base64"
	"strings"

	"objstore/metadata"
)

// Another site tests a new replication rule with a small object, which it removes at once. Receivers
// would try to process it, so it causes no events. But any writer can choose that object's name and
// send the replica header.
//
// Invariant: a write goes unannounced only if its body is probeName. A change's ETag cannot show
// that, because encryption can make it random. So the gateway ignores the replica header of a PUT
// that ImitatesProbe.
const (
	probeName     = ".objstore-replication-probe-" // as package copier writes it in every release
	probeIDLength = 16
)

func isProbeKey(key string) bool {
	return strings.HasSuffix(key[:max(0, len(key)-probeIDLength)], probeName)
}

// ImitatesProbe reports whether a PUT has the key of replication's test object, but not its
// Content-MD5. The caller must verify the body against that header.
func ImitatesProbe(key, contentMD5 string) bool {
	if !isProbeKey(key) {
		return false
	}
	sum := md5.Sum([]byte(probeName))
	return contentMD5 != base64.StdEncoding.EncodeToString(sum[:])
}

func isProbe(c *metadata.Change) bool {
	if c.Kind == metadata.ChangePost || c.Kind == metadata.ChangeCopy || c.Kind == metadata.ChangeComplete {
		return false
	}
	return c.Origin.Replica && isProbeKey(c.Key) && (c.DeleteMarker || c.Size == int64(len(probeName)))
}
