package filecopy

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

var (
	// ErrNoSource means that there is no such file, object or prefix.
	ErrNoSource = errors.New("the source does not exist")
	// ErrFolder means that the source needs Options.Recursive.
	ErrFolder = errors.New("the source is a folder; pass -r to copy it")
	// ErrStream means that Options.Recursive was set for a destination that takes only one object.
	ErrStream = errors.New("standard output, a pipe or a device takes one object; name it, and leave out -r")

	s3URL    = regexp.MustCompile(`(?s)^[sS]3://([^/]*)/?(.*)$`)
	otherURL = regexp.MustCompile(`^[a-z0-9]+://`)
)

// Paths are the two ends of a copy.
type Paths struct {
	upload             bool
	local, bucket, key string
}

// ParsePaths reads SOURCE and DEST. As in the AWS CLI, a key is literal: %, ?, # and * mean nothing.
func ParsePaths(source, dest string) (Paths, error) {
	from, to := s3URL.FindStringSubmatch(source), s3URL.FindStringSubmatch(dest)
	var p Paths
	switch {
	case from != nil && to != nil:
		return p, errors.New("SOURCE or DEST must be local; to copy between buckets, use objstore migrate or aws s3 cp")
	case from != nil:
		p = Paths{local: dest, bucket: from[1], key: from[2]}
	case to != nil:
		p = Paths{upload: true, local: source, bucket: to[1], key: to[2]}
	default:
		return p, errors.New("SOURCE or DEST must have the form s3://BUCKET/KEY")
	}
	switch {
	case p.bucket == "" || strings.Contains(p.bucket, ":"):
		return p, errors.New("s3:// must be followed by a bucket's name; give the store's address with --endpoint-url")
	case p.local == "-" && p.upload:
		return p, errors.New("cp does not read standard input; name a file, or use aws s3 cp")
	case strings.HasPrefix(strings.ToLower(p.local), "s3:/"):
		return p, fmt.Errorf("%q lacks a slash of s3://, and SOURCE or DEST must be local; if it is a local path, start it with ./", p.local)
	case p.local == "" || otherURL.MatchString(p.local):
		return p, fmt.Errorf("%q is not a local path; the current folder is \".\"", p.local)
	}
	return p, nil
}

func (p Paths) url(key string) string { return "s3://" + p.bucket + "/" + key }

// asFolder returns the prefix of the keys in a folder.
func asFolder(key string) string {
	if isFolder(key) {
		return key
	}
	return key + "/"
}

func isFolder(key string) bool { return key == "" || strings.HasSuffix(key, "/") }
