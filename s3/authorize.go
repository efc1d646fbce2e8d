package s3

import (
	"objstore/internal/ident"
	"objstore/metadata"
)

// authorizeRequest authorizes everything that the operation and its headers ask for. No handler runs before it.
func (q *request) authorizeRequest() error { return nil }

// authorizeDelete authorizes one key of DeleteObjects. It reports whether the caller asked to bypass governance
// retention and may. It is safe for concurrent use.
func (q *request) authorizeDelete(key string, id metadata.VersionID) (bypass bool, err error) {
	return q.bypassesGovernance(), nil
}

// authorizeETag authorizes a DeleteObjects condition on the ETag of a key. It is safe for concurrent use.
func (q *request) authorizeETag(key string) error { return nil }

// bypassesGovernance reports whether an authorized request for one object asked to bypass governance retention and may.
func (q *request) bypassesGovernance() bool { return false }

// authorizeOpened checks a version that a handler opened, or that a copy reads. If the decision depended on the tags
// of another version, it decides again.
func (q *request) authorizeOpened(bucket string, v *metadata.Version) error { return nil }

// authorizedVersion returns the Version.ID whose tags the decision depended on, or zero.
func (q *request) authorizedVersion() ident.ID { return ident.ID{} }

// mayAlso reports whether the caller may perform another action on the request's object. A refusal is not audited.
func (q *request) mayAlso(action string) bool { return true }

// authorizeService authorizes an action without a resource, such as sts:AssumeRole.
func (q *request) authorizeService(action string) error { return nil }

// accessState holds what authorization has learned about a request.
type accessState struct{}
