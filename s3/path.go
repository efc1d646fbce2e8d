package s3

import (
	"errors"
	"net"
	"strings"
	"unicode/utf8"

	"objstore/cluster"
	"objstore/metadata"
	"objstore/s3/apierr"
	"objstore/s3/auth"
)

// target is what a request is about: the service ("" bucket), a bucket ("" key) or an object.
type target struct{ bucket, key string }

func (t target) level() level {
	switch {
	case t.bucket == "":
		return onService
	case t.key == "":
		return onBucket
	}
	return onObject
}

// parseTarget reads the path as it is on the wire, still escaped. It only takes it apart; checkNames judges the names.
func parseTarget(path, host, domain string) (target, error) {
	if path == "" || path[0] != '/' {
		return target{}, apierr.New(apierr.InvalidURI)
	}
	if bucket := virtualBucket(host, domain); bucket != "" {
		key, ok := auth.Unescape(path[1:], false)
		if !ok {
			return target{}, apierr.New(apierr.InvalidURI)
		}
		return target{bucket, key}, nil
	}
	return splitName(path[1:])
}

// splitName takes "bucket/key" apart at the first slash and decodes both. It is the one parser for paths and copy
// sources; nothing in a key is special: "..", "//", "+" and a decoded "%2F" are bytes of its name.
func splitName(s string) (target, error) {
	bucket, key, _ := strings.Cut(s, "/")
	b, ok1 := auth.Unescape(bucket, false)
	k, ok2 := auth.Unescape(key, false)
	if !ok1 || !ok2 {
		return target{}, apierr.New(apierr.InvalidURI)
	}
	return target{b, k}, nil
}

// virtualBucket is the bucket in a virtual-host style Host header.
func virtualBucket(host, domain string) string {
	if domain == "" {
		return ""
	}
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	if len(host) <= len(domain)+1 || !strings.EqualFold(host[len(host)-len(domain):], domain) || host[len(host)-len(domain)-1] != '.' {
		return ""
	}
	return strings.ToLower(host[:len(host)-len(domain)-1])
}

// checkNames judges a target's names.
func (t target) checkNames() error {
	if t.bucket != "" {
		if err := cluster.ValidateBucketName(t.bucket); err != nil {
			return apierr.Errorf(apierr.InvalidBucketName, "Invalid %v.", errors.Unwrap(err))
		}
	}
	return checkKey(t.key)
}

func checkKey(key string) error {
	if len(key) > metadata.MaxKeyLen {
		return apierr.New(apierr.KeyTooLong).With("Size", itoa(int64(len(key)))).With("MaxSizeAllowed", itoa(metadata.MaxKeyLen))
	}
	if !utf8.ValidString(key) {
		return apierr.Errorf(apierr.InvalidURI, "The key is not valid UTF-8.")
	}
	return nil
}
