package s3

import (
	"cmp"

	"objstore/iam"
	"objstore/s3/apierr"
)

// rootDisplayName is root's name in Owner elements.
const rootDisplayName = "objstore"

// bucketOwner is the content of an Owner element. A deleted user has no name.
type bucketOwner struct{ id, name string }

// bucketAccess returns a bucket's access settings from this node's copy, or from group 0 if the copy lacks the bucket.
func (q *request) bucketAccess(bucket string) (*iam.BucketAccess, error) {
	if access := q.h.deps.Authority.CachedBucket(bucket); access != nil {
		return access, nil
	}
	return q.h.deps.Authority.Bucket(q.ctx(), bucket)
}

// callerID is the canonical ID of an authenticated caller.
func (q *request) callerID() string {
	if who := q.grant.Identity; who != nil {
		return who.ID
	}
	return iam.RootID
}

// ownerID returns the canonical ID of a bucket's owner. For a request without a bucket, it is the caller's.
func (q *request) ownerID(bucket string) (string, error) {
	if bucket == "" {
		return q.callerID(), nil
	}
	access, err := q.bucketAccess(bucket)
	if err != nil {
		return "", err
	}
	return access.Owner, nil
}

// owner writes an element that names the owner of the request's bucket, who also owns its objects and uploads. The
// element is optional, and is left out if the bucket has just been deleted.
func (q *request) owner(x *xmlBuf, element string) {
	if owner := q.bucketOwner(); owner.id != "" {
		x.open(element)
		owner.write(x)
		x.close(element)
	}
}

func (q *request) bucketOwner() *bucketOwner {
	if q.access.owner == nil {
		id, _ := q.ownerID(q.bucket)
		q.access.owner = &bucketOwner{id, rootDisplayName}
		if id != iam.RootID {
			q.access.owner.name = q.h.deps.Authority.UserName(id)
		}
	}
	return q.access.owner
}

func (o *bucketOwner) write(x *xmlBuf) {
	x.elem("ID", o.id)
	x.opt("DisplayName", o.name)
}

// checkExpectedOwners refuses a request that expects another owner for its bucket or its copy source.
func (q *request) checkExpectedOwners() error {
	bucket := q.bucket
	if q.op.name == "CreateBucket" {
		bucket = ""
	}
	err := q.checkExpectedOwner("X-Amz-Expected-Bucket-Owner", bucket)
	if copyRequests.includes(&q.op.operation) {
		return cmp.Or(err, q.checkExpectedOwner("X-Amz-Source-Expected-Bucket-Owner", q.access.subject.bucket))
	}
	return err
}

func (q *request) checkExpectedOwner(header, bucket string) error {
	values := q.r.Header[header]
	if len(values) != 1 { // checkHeaders refuses a repeated header
		return nil
	}
	id, err := q.ownerID(bucket)
	if err == nil && id != values[0] {
		return apierr.Errorf(apierr.AccessDenied, "Access Denied: %s is not the canonical ID of the bucket's owner.", header)
	}
	return err
}
