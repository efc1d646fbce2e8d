package s3

import (
	"errors"

	"objstore/iam"
	"objstore/iam/policy"
	"objstore/internal/edge/forwarded"
	"objstore/internal/oerr"
	"objstore/s3/apierr"
)

// Applications send public-read to publish an object, and PutObjectAcl with private to withdraw it.
// No ACL is stored, so either succeeds only if the bucket policy already has that effect.

// anonymousRead is the decision on a read without credentials, over a connection like the request's.
// As that decision's policy.Context, it records whether another reader could get another answer.
type anonymousRead struct {
	q           *request
	allowed     bool
	byTransport bool // the decision depended on the use of TLS
	byReader    bool // it depended on anything else, such as an address, a header or a tag
}

// Values implements policy.Context.
func (r *anonymousRead) Values(key string) ([]string, error) {
	switch key {
	case policy.KeySecureTransport, policy.KeyTLSVersion:
		r.byTransport = true
	case policy.KeySourceIP:
		r.byReader = true
	default:
		r.byReader = true
		return nil, nil
	}
	return (&conditionKeys{q: r.q}).Values(key)
}

func (q *request) decideAnonymousRead(action string) (*anonymousRead, error) {
	read := &anonymousRead{q: q}
	err := q.h.deps.Authority.Authorize(q.ctx(), nil,
		&iam.Request{Action: action, Bucket: q.bucket, Key: q.key, Context: read, Arrived: q.access.arrived})
	read.allowed = err == nil
	if oerr.Is(err, oerr.PermissionDenied) && !errors.Is(err, policy.ErrTooMuchWork) {
		err = nil
	}
	return read, err
}

// aclReadAction is what an ACL's READ permission allows on the request's bucket or object.
func (q *request) aclReadAction() string {
	if q.key == "" {
		return "s3:ListBucket"
	}
	return "s3:GetObject"
}

// requirePublic fails unless everyone can read the request's object, or list its bucket.
func (q *request) requirePublic() error {
	access, err := q.bucketAccess(q.bucket)
	if err != nil {
		return err
	}
	if access.Block != nil && access.Block.BlockPublicACLs {
		return apierr.Errorf(apierr.AccessDenied,
			"Access Denied: the ACL is public, and the bucket's public access block has BlockPublicAcls set.")
	}
	action := q.ownPermission(q.aclReadAction()).action
	read, err := q.decideAnonymousRead(action)
	if err != nil || (read.allowed && !read.byReader) {
		return err
	}
	return apierr.Errorf(apierr.AccessControlListNotSupported, "The bucket does not allow ACLs. "+
		"Omit the ACL, or allow %s on %s to everyone in the bucket policy.", action, q.arn())
}

// requirePrivate fails if anonymous callers may be able to read the request's object, or list its bucket.
func (q *request) requirePrivate() error {
	access, err := q.currentAccess()
	if err != nil {
		return err
	}
	actions := []string{q.aclReadAction(), "s3:GetObjectVersion"}
	if q.key == "" {
		actions[1] = "s3:ListBucketVersions"
	}
	for _, action := range actions {
		read, err := q.decideAnonymousRead(action)
		if err != nil {
			return err
		}
		if read.allowed || (access.Public && (read.byReader || (read.byTransport && !forwarded.Of(q.r).Secure))) {
			return apierr.Errorf(apierr.AccessControlListNotSupported, "An ACL cannot make %s private, "+
				"because the bucket policy admits anonymous callers. Change the policy.", q.arn())
		}
	}
	return nil
}
