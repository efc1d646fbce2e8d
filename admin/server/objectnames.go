package server

import (
	"strings"

	"objstore/admin"
	"objstore/admin/redact"
	"objstore/iam/policy"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

const hiddenError = "the error can name an object; to see it, you need s3:ListBucket for the bucket, or root's key if that was deleted"

// nameFilter removes from an answer the object names that its caller may not see.
//
// The policy monitor allows every admin action that only reads, and nothing in S3. But a status names
// objects, as in the error of a failed event. The invariant is that a caller sees a key only if it
// could list that key. An error may quote any key, so it needs the right to list the whole bucket.
// Root sees everything, so that it can still examine a deleted bucket, or a cluster without group 0.
type nameFilter struct {
	caller *Caller
	budget policy.Budget
}

// mayList takes an empty key for the whole bucket.
func (f *nameFilter) mayList(bucket, bucketID, key string) bool {
	if f.caller.Root {
		return true
	}
	id, err := ident.Parse(bucketID)
	return err == nil && f.caller.Permit.MayList(bucket, id, key, &f.budget)
}

func (f *nameFilter) key(bucket, bucketID string, key *string) {
	if *key != "" && !f.mayList(bucket, bucketID, *key) {
		*key = ""
	}
}

func (f *nameFilter) backlog(b *admin.Backlog) {
	if b.LastError != "" && !b.TargetMissing && !f.mayList(b.Bucket, b.BucketID, "") {
		b.LastError = hiddenError
	}
	if b.Walk != nil {
		f.key(b.Bucket, b.BucketID, &b.Walk.LastKey)
	}
}

// hideObjectNames filters the answer to a call, and may change it in place.
func (a *api) hideObjectNames(c *call, answer any) (any, error) {
	f := &nameFilter{caller: &c.caller}
	lacks := func(action string) bool {
		_, err := a.cfg.Authorize(c.Request, action)
		return err != nil
	}
	switch v := answer.(type) {
	case admin.Info:
		redact.Causes(&v, func(x admin.Finding) bool {
			return x.AboutBacklog() && (!f.mayList(strings.TrimPrefix(x.Subject, "bucket "), x.BucketID, "") || lacks("admin:ListBacklogs"))
		})
		// A drive's error belongs to no bucket. This action shows the keys of all buckets anyway.
		redact.Faults(&v, func() bool { return !c.caller.Root && lacks("admin:ReportRecovery") })
		return v, nil
	case admin.BacklogList:
		for i := range v.Backlogs {
			f.backlog(&v.Backlogs[i])
		}
	case admin.Backlog:
		f.backlog(&v)
		return v, nil
	case admin.ReplicationProgress:
		f.backlog(&v.Backlog)
		return v, nil
	case admin.ReplicationFailures: // Its errors and its cursor contain keys too, so nothing would be left.
		if !f.mayList(v.Bucket, v.BucketID, "") {
			return nil, oerr.Errorf("admin", oerr.PermissionDenied, "the list names objects, so you need s3:ListBucket for bucket %s; "+
				"objstore admin replication status counts them", v.Bucket)
		}
	case admin.LostReport:
		for i, o := range v.Objects {
			f.key(o.Bucket, o.BucketID, &v.Objects[i].Key)
		}
		for i, o := range v.Unreadable {
			f.key(o.Bucket, o.BucketID, &v.Unreadable[i].Key)
		}
	}
	return answer, nil
}
