package s3

import (
	"encoding/json"
	"net/http"
	"strings"

	"objstore/metadata"
	"objstore/s3/apierr"
)

// MinIO serves its admin API on the S3 port, under paths that are also keys of a bucket named
// "minio". Taken for S3, `mc admin user add` would store an object there and report success. So a
// request for such a path gets a pointer to our own commands if it comes from an admin client, or
// if there is no such bucket. S3 clients can use every key of that bucket.

// maxUsageBuckets bounds a usage report. Each bucket costs a metadata query.
const maxUsageBuckets = 1000

var minioAdminKeys = patterns{"admin/v2/*", "admin/v3/*", "admin/v4/*", "kms/v1/*"}

func (q *request) hasMinIOAdminPath() bool {
	return q.bucket == "minio" && minioAdminKeys.match(q.key) && virtualBucket(q.r.Host, q.h.cfg.Domain) == ""
}

// isMinIOAdminCall recognizes mc by its library, and minio-py's admin client by its empty region.
func (q *request) isMinIOAdminCall() bool {
	return q.hasMinIOAdminPath() && (strings.Contains(q.r.UserAgent(), "madmin-go") ||
		strings.Contains(q.r.Header.Get("Authorization"), "//s3/aws4_request"))
}

func (q *request) noMinIOAdmin() error {
	if strings.Contains(q.key, "-remote-target") { // mc replicate
		return apierr.Errorf(apierr.NotImplemented, "This server is objstore, which does not have MinIO's admin API. "+
			"Register the destination with `objstore admin target add`, and use its ARN as the Role in `aws s3api put-bucket-replication`. "+
			"`objstore admin replication status` shows the progress.")
	}
	return apierr.Errorf(apierr.NotImplemented, "This server is objstore, which does not have MinIO's admin API. "+
		"Manage users, policies, quotas and nodes with `objstore admin`.")
}

// explainMinIOAdmin replaces the error that other clients get for an admin path.
func (q *request) explainMinIOAdmin(err error) error {
	if q.hasMinIOAdminPath() && apierr.From(err).Code == apierr.NoSuchBucket {
		return q.noMinIOAdmin()
	}
	return err
}

// serveMinIOAdmin serves only the usage report, because `mc stat BUCKET` shows any error of that call
// as an empty bucket. The report is authorized and counted as ListBuckets.
func (q *request) serveMinIOAdmin(path string) error {
	if q.r.Method != http.MethodGet || !strings.HasSuffix(q.key, "/datausageinfo") {
		q.op = nil
		return q.noMinIOAdmin()
	}
	q.target, q.op = target{}, q.h.routes.match(onService, http.MethodGet, nil, nil)
	if err := q.identify(path); err != nil {
		return err
	}
	if err := q.authorizeRequest(); err != nil {
		return err
	}
	if err := q.emptyBody(); err != nil {
		return err
	}
	names, err := q.listableBuckets()
	if err != nil {
		return err
	}
	usage := make([]metadata.Usage, len(names))
	for i, name := range names {
		status, err := q.readStatus(q.ctx(), name)
		if err != nil && !isAbsent(err) {
			return err
		}
		usage[i] = status.Usage
	}
	return q.sendMinIOUsage(names, usage)
}

// listableBuckets returns the buckets in which the caller could count the objects itself.
func (q *request) listableBuckets() (names []string, err error) {
	if err := q.holdBucketList(); err != nil {
		return nil, err
	}
	all, err := q.h.deps.Engine.ListBuckets(q.ctx())
	if err != nil {
		return nil, err
	}
	for _, b := range all {
		if err := q.checkClient(); err != nil {
			return nil, err
		}
		switch allowed, err := q.may(permission{action: "s3:ListBucket", bucket: b.Name, optional: true}); {
		case err != nil:
			return nil, err
		case allowed && len(names) == maxUsageBuckets:
			return nil, apierr.Errorf(apierr.NotImplemented,
				"A usage report covers at most %d buckets. Use `objstore admin bucket show`.", maxUsageBuckets)
		case allowed:
			names = append(names, b.Name)
		}
	}
	return names, nil
}

func (q *request) sendMinIOUsage(names []string, usage []metadata.Usage) error {
	type bucketUsage struct {
		Size          int64 `json:"size"`
		Objects       int64 `json:"objectsCount"`
		Versions      int64 `json:"versionsCount"`
		DeleteMarkers int64 `json:"deleteMarkersCount"`
	}
	var report struct {
		Count   int                    `json:"bucketsCount"`
		Objects int64                  `json:"objectsCount"`
		Size    int64                  `json:"objectsTotalSize"`
		Buckets map[string]bucketUsage `json:"bucketsUsageInfo"`
	}
	report.Buckets = map[string]bucketUsage{}
	for i, u := range usage {
		if u.Complete {
			report.Buckets[names[i]] = bucketUsage{u.Bytes, u.Objects, u.Versions, u.DeleteMarkers}
			report.Count++
			report.Objects += u.Objects
			report.Size += u.Bytes
		}
	}
	body, err := json.Marshal(report)
	if err == nil {
		q.send(http.StatusOK, "application/json", body)
	}
	return err
}
