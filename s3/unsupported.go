package s3

import (
	"net/http"
	"slices"
	"strings"
)

// This file lists the headers and query parameters that get 501 NotImplemented, because ignoring them would break a
// guarantee that the client asked for. docs/s3-matrix.md is generated from these tables.

// scope is the set of operations to which a rule applies. Other operations ignore the header or parameter.
type scope struct {
	label    string // for the documentation
	includes func(*operation) bool
}

var (
	allRequests    = scope{"all requests", func(*operation) bool { return true }}
	objectRequests = scope{"object requests", func(op *operation) bool { return op.level == onObject || op.name == opBatchGet }}
	objectWrites   = scope{"uploads, copies", (*operation).storesObject}
	writeRequests  = scope{"PUT, POST, DELETE", (*operation).writes}
	bodyRequests   = scope{"operations with a body", func(op *operation) bool { return op.body }}
	storeRequests  = scope{"uploads, copies, CreateBucket", func(op *operation) bool {
		return op.method == http.MethodPut || (op.method == http.MethodPost && op.level == onObject)
	}}
	unconditionalWrites = scope{"writes other than the [conditional writes](#supported-operations)", func(op *operation) bool { return op.writes() && !op.ifs }}
	copyRequests        = scope{"copies", func(op *operation) bool { return op.header == "X-Amz-Copy-Source" }}
	objectCreations     = scope{"PutObject, PostObject, CopyObject, CreateMultipartUpload", func(op *operation) bool {
		return op.name == "PutObject" || op.name == "PostObject" || op.name == "CopyObject" || op.name == "CreateMultipartUpload"
	}}
)

func only(names ...string) scope {
	return scope{strings.Join(names, ", "), func(op *operation) bool { return slices.Contains(names, op.name) }}
}

func (op *operation) writes() bool {
	return op.method != http.MethodGet && op.method != http.MethodHead && op.name != opBatchGet
}

// patterns match text in any letter case. A final * matches any suffix.
type patterns []string

func (ps patterns) match(text string) bool {
	for _, p := range ps {
		prefix, wildcard := strings.CutSuffix(p, "*")
		if (len(text) == len(prefix) || (wildcard && len(text) > len(prefix))) && strings.EqualFold(text[:len(prefix)], prefix) {
			return true
		}
	}
	return false
}

// unsupportedFeature is a feature that objstore lacks, with the header or parameter names that request it.
type unsupportedFeature struct {
	feature string
	scope   scope
	names   patterns
	allowed patterns // values that ask for what objstore does anyway
}

// requestedFeature returns the feature that a name and its value request, or "". The first matching row decides.
func requestedFeature(table []unsupportedFeature, op *operation, name, value string) string {
	for i := range table {
		if row := &table[i]; row.scope.includes(op) && row.names.match(name) {
			if row.allowed.match(value) {
				return ""
			}
			return row.feature
		}
	}
	return ""
}

// unsupportedHeaders applies to headers that have a value and that the operation does not read (see usedHeaders).
var unsupportedHeaders = []unsupportedFeature{
	{"other encryption options", objectWrites, patterns{"x-amz-server-side-encryption*", "x-amz-copy-source-server-side-encryption*"}, nil},
	{"encryption in the headers of a new bucket", only("CreateBucket"), patterns{"x-amz-server-side-encryption*"}, patterns{"false"}},
	{"event holds", objectCreations, patterns{"x-amz-object-lock-event-hold"}, patterns{"OFF"}},
	{"other object lock options", objectCreations, patterns{"x-amz-object-lock-*"}, nil},
	{"locks and tags in the headers of a new bucket", only("CreateBucket"), patterns{"x-amz-object-lock-*", "x-amz-tagging"}, patterns{"OFF"}},
	{"ownership controls", only("CreateBucket"), patterns{"x-amz-object-ownership"}, patterns{"BucketOwnerEnforced"}},
	{"bucket namespaces", only("CreateBucket"), patterns{"x-amz-bucket-namespace"}, patterns{"global"}},
	{"other storage classes", storeRequests, patterns{"x-amz-storage-class"}, patterns{"STANDARD", "REDUCED_REDUNDANCY"}},
	{"website redirects", storeRequests, patterns{"x-amz-website-redirect-location"}, nil},
	{"appending", storeRequests, patterns{"x-amz-write-offset-bytes"}, nil},
	{"writing at an offset", only("PutObject"), patterns{"content-range"}, patterns{"bytes 0-*"}},
	{"renaming", storeRequests, patterns{"x-amz-rename-source*", "x-amz-move-source*", "x-goog-move-source*"}, nil},
	{"other vendors' copy headers", only("PutObject", "UploadPart"), patterns{"x-bce-copy-source", "x-cos-copy-source", "x-goog-copy-source",
		"x-kss-copy-source", "x-ms-copy-source", "x-obs-copy-source", "x-oss-copy-source", "x-tos-copy-source", "x-copy-from"}, nil},
	{"copying a range outside UploadPartCopy", only("CopyObject"), patterns{"x-amz-copy-source-range"}, nil},
	{"copy options without a copy source", only("PutObject", "UploadPart"), patterns{"x-amz-copy-source-*"}, nil},
	{"other copy conditions", copyRequests, patterns{"x-amz-copy-source-if-*"}, nil},
	{"ETag conditions", unconditionalWrites, patterns{"if-match", "if-none-match"}, nil},
	{"deleting unless an ETag matches", only("DeleteObject"), patterns{"if-none-match"}, nil},
	{"write IDs", unrepeatableWrites, writeIDHeaders, nil},
	{"date conditions", writeRequests, patterns{"if-modified-since", "if-unmodified-since"}, nil},
	{"conditions and ranges outside the entries", only(opBatchGet), patterns{"if-*", "range"}, nil},
	{"other write conditions", writeRequests, patterns{"x-amz-if-*", "x-amz-object-if-*", "x-goog-if-*"}, nil},
	{"other vendors' overwrite protection", storeRequests, patterns{"x-amz-forbid-overwrite", "x-cos-forbid-overwrite", "x-oss-forbid-overwrite"}, patterns{"false"}},
	{"unpacking an archive", only("PutObject", "CreateMultipartUpload"), patterns{"x-amz-meta-snowball-auto-extract"}, patterns{"false"}},
	{"reading inside a ZIP file", only("GetObject", "HeadObject", "ListObjects", "ListObjectsV2"), patterns{"x-minio-extract"}, patterns{"false"}},
	{"purging a prefix", only("DeleteObject", "DeleteObjects"), patterns{"x-minio-force-delete"}, patterns{"false"}},
	{"MinIO's replication", writeRequests, patterns{"x-minio-source-*"}, patterns{"false"}},
	{"MinIO's metadata prefix", objectCreations, patterns{"x-minio-meta-*"}, nil},
	{"other checksum algorithms", bodyRequests, patterns{"x-amz-checksum-*"}, nil},
}

// checksumOptions share the prefix of the checksum headers but carry no checksum.
var checksumOptions = patterns{"x-amz-checksum-algorithm", "x-amz-checksum-mode", "x-amz-checksum-type"}

// unsupportedParams applies to query parameters that the operation does not read. The router adds a row with the
// sub-resources of the operation table.
var unsupportedParams = []unsupportedFeature{
	{"addressing a part", allRequests, patterns{"partNumber"}, nil},
	{"addressing a version", allRequests, patterns{"versionId", "generation"}, patterns{"null"}},
	{"RDMA parameters in the query", allRequests, patterns{"x-amz-rdma*", "x-rdma*", "x-cuobj*"}, nil},
	{"other vendors' operations", allRequests, patterns{"append", "compose", "events", "lambdaArn", "mdsearch", "minio-inventory",
		"objectMeta", "qos", "qos-metrics", "quota", "replication-*", "symlink", "usage", "worm*"}, nil},
	{"other vendors' updates and conditions", writeRequests, patterns{"comp", "extendRetention", "ifGeneration*", "ifMetageneration*",
		"metadata", "modify", "offset", "position", "protection", "referer", "rename", "storageClass", "truncate"}, nil},
}
