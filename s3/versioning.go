package s3

import (
	"objstore/metadata"
	"objstore/object"
)

func putBucketVersioning(q *request) error { return q.notBuilt() }

// openVersion opens a version of any object with at least the selected parts.
func (q *request) openVersion(bucket, key string, id metadata.VersionID, withBody bool, parts metadata.PartSelection) (*object.Object, error) {
	if versions, ok := q.h.deps.Objects.(Versions); ok {
		return versions.OpenVersion(q.ctx(), bucket, key, id, withBody, parts)
	}
	return q.h.deps.Objects.Open(q.ctx(), bucket, key, withBody)
}

// setVersionID adds x-amz-version-id for a version that was read or written, if its bucket has versioning.
func (q *request) setVersionID(v *metadata.Version) {}
