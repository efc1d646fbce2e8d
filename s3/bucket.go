package s3

import (
	"net/http"
	"slices"
	"strings"

	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/s3/apierr"
)

// maxBucketsPage bounds max-buckets, as AWS does.
const maxBucketsPage = 10000

// listBuckets answers GET /. Without max-buckets all buckets come in one page.
func listBuckets(q *request) error {
	if err := q.holdBucketList(); err != nil {
		return err
	}
	all, err := q.h.deps.Engine.ListBuckets(q.ctx())
	if err != nil {
		return err
	}
	page, limit, prefix := all[:0:0], maxBucketsPage, q.query.Get("prefix")
	if q.query.Has("max-buckets") {
		if limit, err = q.intParam("max-buckets", 1, maxBucketsPage); err != nil {
			return err
		}
	}
	after, err := readToken(q.query.Get("continuation-token"))
	if err != nil {
		return err
	}
	region := q.query.Get("bucket-region")
	all = slices.Clone(all)
	slices.SortFunc(all, func(a, b object.BucketInfo) int { return strings.Compare(a.Name, b.Name) })
	next := ""
	for _, b := range all {
		if !strings.HasPrefix(b.Name, prefix) || b.Name <= after && after != "" || region != "" && !strings.EqualFold(region, q.h.cfg.Region) {
			continue
		}
		if visible, err := q.mayListBucket(b.Name); err != nil {
			return err
		} else if !visible {
			continue
		}
		if len(page) == limit {
			next = makeToken(page[len(page)-1].Name)
			break
		}
		page = append(page, b)
	}
	x := newXML()
	x.raw("<ListAllMyBucketsResult" + xmlNS + ">")
	q.owner(x, "Owner")
	x.raw("<Buckets>")
	for i := range page {
		x.raw("<Bucket>")
		x.elem("Name", page[i].Name)
		x.time("CreationDate", page[i].Created)
		x.elem("BucketRegion", q.h.cfg.Region)
		x.raw("</Bucket>")
		q.sendSoFar(x)
	}
	x.raw("</Buckets>")
	x.opt("ContinuationToken", next)
	x.opt("Prefix", prefix)
	x.raw("</ListAllMyBucketsResult>")
	return q.sendXML(http.StatusOK, x)
}

// mayListBucket reports whether ListBuckets shows a bucket to the caller.
func (q *request) mayListBucket(name string) (bool, error) {
	p := permission{target: target{bucket: name}, optional: true}
	if allowed, err := q.may(p.with("s3:ListBucket")); allowed || err != nil {
		return allowed, err
	}
	return q.may(p.with("s3:GetBucketLocation"))
}

// bucketLocation returns the LocationConstraint of a CreateBucket request. It reads the body once.
func (q *request) bucketLocation() (string, error) {
	if q.creation == nil {
		var in createBucketXML
		if _, err := q.readXML(MaxConfigXML, false, &in); err != nil {
			return "", err
		}
		q.creation = &in
	}
	for _, o := range q.creation.Other {
		return "", apierr.Errorf(apierr.NotImplemented, "%s in CreateBucketConfiguration is not implemented.", printable(o.XMLName.Local))
	}
	return q.creation.Location, nil
}

const lockEnabledHeader = "X-Amz-Bucket-Object-Lock-Enabled"

func (q *request) wantsObjectLock() bool {
	return strings.EqualFold(q.r.Header.Get(lockEnabledHeader), "true")
}

func createBucket(q *request) error {
	location, err := q.bucketLocation()
	if err != nil {
		return err
	}
	otherRegion := location != "" && !strings.EqualFold(location, q.h.cfg.Region)
	if otherRegion && !q.h.cfg.AnyRegion {
		return apierr.Errorf(apierr.IllegalLocationConstraint, "The %s location constraint is incompatible for the region specific endpoint this request was sent to.", printable(location)).
			With("Region", q.h.cfg.Region)
	}
	tags, err := q.newBucketTags()
	if err != nil {
		return err
	}
	err = q.addBucket()
	if oerr.Is(err, oerr.BucketExists) {
		err = q.createAgain(q.h.cfg.Region == DefaultRegion && !otherRegion)
	}
	if err == nil && len(tags) > 0 {
		err = q.tagNewBucket(tags)
	}
	if err != nil {
		return err
	}
	q.w.set("Location", "/"+q.bucket)
	return q.sendEmpty(http.StatusOK)
}

// addBucket creates the bucket for the caller, with object lock if the request asks for it.
func (q *request) addBucket() error {
	if !q.wantsObjectLock() {
		if lock := q.r.Header.Get(lockEnabledHeader); lock != "" && !strings.EqualFold(lock, "false") {
			return invalidHeader(lockEnabledHeader, "true or false")
		}
		return q.h.deps.Engine.CreateBucket(q.ctx(), q.bucket, q.callerID())
	}
	return q.h.deps.Engine.CreateLockedBucket(q.ctx(), q.bucket, q.callerID())
}

// createAgain returns the result of creating a bucket that exists. S3 lets the owner do that in us-east-1 only.
func (q *request) createAgain(usEast1 bool) error {
	switch owner, err := q.ownerID(q.bucket); {
	case err != nil:
		return err
	case owner != q.callerID():
		return apierr.New(apierr.BucketAlreadyExists)
	case !usEast1:
		return apierr.New(apierr.BucketAlreadyOwnedByYou)
	case !q.wantsObjectLock():
		return nil
	}
	status, err := q.bucketStatus()
	if err == nil && !status.Settings.Lock.Enabled {
		return apierr.Errorf(apierr.BucketAlreadyOwnedByYou, "You already own this bucket, and it has no object lock. Enable versioning, then use PutObjectLockConfiguration.")
	}
	return err
}

func headBucket(q *request) error {
	if err := q.needBucket(); err != nil {
		return err
	}
	if err := q.setBucketIdentity(); err != nil {
		return err
	}
	q.w.set("X-Amz-Bucket-Region", q.h.cfg.Region)
	q.w.set("Content-Type", "application/xml")
	q.w.WriteHeader(http.StatusOK)
	return nil
}

// needBucket fails unless the bucket is there.
func (q *request) needBucket() error {
	_, err := q.h.deps.Engine.HeadBucket(q.ctx(), q.bucket)
	return err
}

// bucketStatus returns the settings and usage of the request's bucket.
func (q *request) bucketStatus() (metadata.BucketStatus, error) {
	return q.readStatus(q.ctx(), q.bucket)
}

// configureBucket changes one setting of the request's bucket.
func (q *request) configureBucket(setting metadata.Setting, value metadata.BucketSettings) error {
	return q.h.deps.Engine.ConfigureBucket(q.ctx(), q.bucket, setting, value)
}

func deleteBucket(q *request) error {
	if err := q.h.deps.Engine.DeleteBucket(q.ctx(), q.bucket); err != nil {
		return err
	}
	return q.sendEmpty(http.StatusNoContent)
}

// getBucketLocation says "" for us-east-1, as S3 always has.
func getBucketLocation(q *request) error {
	if err := q.needBucket(); err != nil {
		return err
	}
	x := newXML()
	x.raw("<LocationConstraint" + xmlNS + ">")
	if q.h.cfg.Region != DefaultRegion {
		x.text(q.h.cfg.Region)
	}
	x.raw("</LocationConstraint>")
	return q.sendXML(http.StatusOK, x)
}
