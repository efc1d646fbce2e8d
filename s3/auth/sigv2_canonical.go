package auth

import (
	"maps"
	"slices"
	"strings"

	"objstore/s3/apierr"
)

// Signature V2 joins decoded values without escaping them, so different requests can have the same string to sign. The
// functions here refuse every value that could be read as a separator and a further header or parameter.

// IsV2Subresource reports whether Signature V2 covers a query parameter as part of the canonical resource.
func IsV2Subresource(name string) bool {
	switch name {
	case "accelerate", "acl", "analytics", "cors", "defaultObjectAcl", "delete", "inventory", "lifecycle", "location",
		"logging", "metrics", "notification", "object-lock", "partNumber", "policy", "replication", "requestPayment",
		"response-cache-control", "response-content-disposition", "response-content-encoding",
		"response-content-language", "response-content-type", "response-expires", "restore", "select", "select-type",
		"storageClass", "tagging", "torrent", "uploadId", "uploads", "versionId", "versioning", "versions", "website":
		return true
	}
	return false
}

func v2StringToSign(method, date string, headers map[string]string, resource string) string {
	lines := []string{method, headers["content-md5"], headers["content-type"], date}
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		if isAmz(name) {
			lines = append(lines, name+":"+headers[name])
		}
	}
	return strings.Join(append(lines, resource), "\n")
}

func isContentHeader(lower string) bool { return lower == "content-type" || lower == "content-md5" }

// isToken reports whether s is an HTTP token. The length check excludes non-ASCII letters whose lower case is ASCII.
func isToken(s string) bool {
	lower := strings.ToLower(s)
	return len(lower) == len(s) && isLowerToken(lower)
}

// v2Headers returns the headers to sign by lower-case name, including those that a presigned URL has in its query.
func v2Headers(r *Request, presigned bool) (map[string]string, error) {
	headers := map[string]string{}
	for name, values := range r.HTTP.Header {
		name = strings.ToLower(name)
		if !isAmz(name) && !isContentHeader(name) {
			continue
		}
		if len(values) > 1 && !strings.HasPrefix(name, "x-amz-meta-") {
			return nil, apierr.Errorf(apierr.InvalidArgument, "The header %.64q is given more than once.", name)
		}
		headers[name] = strings.Join(values, ",")
	}
	for _, p := range r.Query {
		name := strings.ToLower(p.Name)
		value, given := headers[name]
		switch {
		case !isAmz(name) && !isContentHeader(name):
		case !presigned:
			return nil, apierr.Errorf(apierr.AccessDenied, "Signature Version 2 does not cover the query parameter %.64q; send it as a header.", p.Name)
		case !isToken(p.Name) || strings.ContainsAny(p.Value, "\r\n"):
			return nil, apierr.Errorf(apierr.InvalidArgument, "The query parameter %.64q is not a valid header.", p.Name)
		case given && value != p.Value:
			return nil, apierr.Errorf(apierr.SignatureDoesNotMatch, "The request has two different values for %.64q; send the one that the URL was made for.", name)
		default:
			headers[name] = p.Value
		}
	}
	return headers, nil
}

// v2Resources returns the spellings of the canonical resource that clients sign, the specified one first. All of them
// name the same bucket, key and sub-resources.
func v2Resources(r *Request) ([]string, error) {
	subresources, err := v2Subresources(r.Query)
	if err != nil {
		return nil, err
	}
	path := r.Path
	if r.VirtualBucket != "" {
		path = "/" + r.VirtualBucket + path
	}
	paths := []string{path, string(appendPath(nil, path, true))}
	if bucket, key, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/"); bucket != "" && key == "" {
		paths = append(paths, "/"+bucket, "/"+bucket+"/")
	}
	var resources []string
	for _, path := range slices.Compact(paths) {
		resources = append(resources, path+subresources)
		if selector := v2Selector(r.Query); selector != "" {
			resources = append(resources, path+"?"+selector+subresources)
		}
	}
	return resources, nil
}

// v2Selector returns the leading parameter that selects an operation, or "". botocore 1.29 signs it as part of the path,
// as in "/bucket?list-type=2" and "/bucket/key?uploads?uploads".
func v2Selector(q Query) string {
	switch {
	case len(q) == 0:
	case q[0] == Param{"list-type", "2"}:
		return "list-type=2"
	case q[0].Value == "" && isToken(q[0].Name) && !strings.Contains(q[0].Name, "&"):
		return q[0].Name
	}
	return ""
}

// v2Subresources returns the query part of the canonical resource.
func v2Subresources(q Query) (string, error) {
	var text strings.Builder
	separator := "?"
	sorted := slices.SortedFunc(slices.Values(q), func(a, b Param) int { return strings.Compare(a.Name, b.Name) })
	for i, p := range sorted {
		if i > 0 && p.Name == sorted[i-1].Name {
			return "", apierr.Errorf(apierr.InvalidArgument, "The query parameter %.64q is given twice.", p.Name)
		}
		if !IsV2Subresource(p.Name) {
			continue
		}
		// Otherwise "partNumber=1%26uploadId=x" would turn a signed UploadPart into a PutObject.
		for _, rest := range strings.Split(p.Value, "&")[1:] {
			if name, _, _ := strings.Cut(rest, "="); IsV2Subresource(name) {
				return "", apierr.Errorf(apierr.InvalidArgument, "The value of %s is ambiguous in Signature Version 2; use Version 4.", p.Name)
			}
		}
		text.WriteString(separator + p.Name)
		if p.Value != "" {
			text.WriteString("=" + p.Value)
		}
		separator = "&"
	}
	return text.String(), nil
}
