package s3

import (
	"net/http"
	"strings"

	"objstore/s3/auth"
)

const minioReadCheck = "/minio/health/cluster/read"

// serveMinIOHealth answers MinIO's health checks and reports whether the request was one. Only anonymous path-style reads
// qualify. S3 would deny those, so no object in a bucket named "minio" is hidden.
func (h *Handler) serveMinIOHealth(w http.ResponseWriter, r *http.Request, path, rawQuery string) bool {
	var check string
	switch strings.TrimSuffix(path, "/") {
	case "/minio/health/live":
		check = "/-/live"
	case "/minio/health/ready":
		check = "/-/ready"
	case "/minio/health/cluster":
		check = "/-/cluster"
	case minioReadCheck:
		check = minioReadCheck
	default:
		return false
	}
	if (r.Method != http.MethodGet && r.Method != http.MethodHead) || virtualBucket(r.Host, h.cfg.Domain) != "" {
		return false
	}
	query, err := auth.ParseQuery(rawQuery)
	if err != nil || !auth.Anonymous(r.Header, query) {
		return false
	}
	if (check == "/-/cluster" || check == minioReadCheck) && query.Has("maintenance") && !strings.EqualFold(query.Get("maintenance"), "false") {
		check = stopCheck
	}
	h.serveHealth(w, r, check)
	return true
}
