package event

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"unicode/utf8"

	"objstore/metadata"
)

// names lacks retention and legal holds, for which S3 has no events.
var names = map[metadata.ChangeKind]string{
	metadata.ChangePut:          "ObjectCreated:Put",
	metadata.ChangePost:         "ObjectCreated:Post",
	metadata.ChangeCopy:         "ObjectCreated:Copy",
	metadata.ChangeComplete:     "ObjectCreated:CompleteMultipartUpload",
	metadata.ChangeDelete:       "ObjectRemoved:Delete",
	metadata.ChangeMarker:       "ObjectRemoved:DeleteMarkerCreated",
	metadata.ChangeExpired:      "LifecycleExpiration:Delete",
	metadata.ChangeExpiryMarker: "LifecycleExpiration:DeleteMarkerCreated",
	metadata.ChangeTagsPut:      "ObjectTagging:Put",
	metadata.ChangeTagsDeleted:  "ObjectTagging:Delete",
}

// readNames are MinIO's. They select nothing, but mc asks for them by default.
var readNames = map[string]bool{"ObjectAccessed:*": true, "ObjectAccessed:Get": true, "ObjectAccessed:Head": true}

const (
	maxAffixBytes = 1024 // the longest key

	supported = "use s3:ObjectCreated:*, s3:ObjectRemoved:*, s3:ObjectTagging:* or s3:LifecycleExpiration:*"
)

// Filter selects changes by their kind and key. The zero value selects none.
type Filter struct {
	kinds          uint64 // a bit for each metadata.ChangeKind
	prefix, suffix affix
}

// affix is a prefix or suffix in two spellings, which are usually equal.
//
// AWS wants those of a rule URL-encoded, like the keys in its messages, and MinIO takes them as they
// are. So date%3D2027/ selects both date=2027/x and date%3D2027/x. main is the likelier meaning: the
// decoded text if there is a percent escape, and otherwise the plain one, as in c++/.
type affix struct{ main, other string }

func spellings(text string) affix {
	decoded, err := url.QueryUnescape(text)
	switch {
	case err != nil || !utf8.ValidString(decoded):
		return affix{text, text}
	case strings.Contains(text, "%"):
		return affix{decoded, text}
	}
	return affix{text, decoded}
}

func (a affix) match(key string, has func(key, affix string) bool) bool {
	return has(key, a.main) || has(key, a.other)
}

// NewFilter takes names such as s3:ObjectCreated:Put and s3:ObjectRemoved:*. It refuses a filter
// that could never select anything. Its errors are for the client.
func NewFilter(events []string, prefix, suffix string) (Filter, error) {
	f := Filter{prefix: affix{prefix, prefix}, suffix: affix{suffix, suffix}}
	for _, given := range events {
		wanted := strings.TrimPrefix(given, "s3:")
		known := readNames[wanted]
		for kind, name := range names {
			if family, _, _ := strings.Cut(name, ":"); wanted == name || wanted == family+":*" {
				f.kinds, known = f.kinds|1<<kind, true
			}
		}
		if !known {
			return Filter{}, fmt.Errorf("the event %.64q is not supported; %s", given, supported)
		}
	}
	switch {
	case len(events) == 0:
		return Filter{}, errors.New("no event is named; " + supported)
	case f.kinds == 0:
		return Filter{}, errors.New("reads cause no events; " + supported)
	case max(len(prefix), len(suffix)) > maxAffixBytes:
		return Filter{}, fmt.Errorf("a prefix or suffix may have at most %d bytes", maxAffixBytes)
	}
	return f, nil
}

// Match reports whether the filter selects c.
func (f Filter) Match(c *metadata.Change) bool {
	return f.kinds&(1<<c.Kind) != 0 && !isProbe(c) &&
		f.prefix.match(c.Key, strings.HasPrefix) && f.suffix.match(c.Key, strings.HasSuffix)
}
