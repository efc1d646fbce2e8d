package s3

import (
	"encoding/xml"
	"slices"
	"strings"
	"sync"
	"unicode"

	"golang.org/x/net/http/httpguts"

	"objstore/s3/apierr"
)

const (
	maxCORSRules  = 100 // S3's limit
	maxCORSRuleID = 255 // bytes; S3's limit
	// maxCORSCache bounds the total size, in bytes, of the documents whose rules a Handler keeps parsed.
	maxCORSCache = 4 << 20
)

// corsConfig is the body of PutBucketCors. The stored form is the same XML, normalized.
type corsConfig struct {
	XMLName xml.Name     `xml:"CORSConfiguration"`
	Rules   []corsRule   `xml:"CORSRule"`
	Unknown []unknownXML `xml:",any"`
}

type corsRule struct {
	ID      string       `xml:"ID"`
	Origins []string     `xml:"AllowedOrigin"`
	Methods []string     `xml:"AllowedMethod"`
	Headers []string     `xml:"AllowedHeader"`
	Expose  []string     `xml:"ExposeHeader"`
	MaxAge  *int32       `xml:"MaxAgeSeconds"`
	Unknown []unknownXML `xml:",any"`
}

// normalize trims the values and refuses a configuration that S3 would refuse.
func (c *corsConfig) normalize() error {
	if len(c.Unknown) > 0 {
		return apierr.Errorf(apierr.MalformedXML, "CORSConfiguration has the unknown element %s.", printable(c.Unknown[0].XMLName.Local))
	}
	if len(c.Rules) == 0 || len(c.Rules) > maxCORSRules {
		return apierr.Errorf(apierr.MalformedXML, "A CORS configuration needs 1 to %d rules, not %d.", maxCORSRules, len(c.Rules))
	}
	for i := range c.Rules {
		if err := c.Rules[i].normalize(); err != nil {
			e := apierr.From(err)
			return apierr.Errorf(e.Code, "%s (CORSRule %d)", e.Text(), i+1)
		}
	}
	return nil
}

func (r *corsRule) normalize() error {
	for _, list := range [][]string{r.Origins, r.Methods, r.Headers, r.Expose} {
		for i := range list {
			list[i] = strings.TrimSpace(list[i])
		}
	}
	switch {
	case len(r.Unknown) > 0:
		return apierr.Errorf(apierr.MalformedXML, "CORSRule has the unknown element %s.", printable(r.Unknown[0].XMLName.Local))
	case len(r.Origins) == 0 || len(r.Methods) == 0:
		return apierr.Errorf(apierr.MalformedXML, "Each CORSRule needs an AllowedOrigin and an AllowedMethod.")
	case len(r.ID) > maxCORSRuleID:
		return apierr.Errorf(apierr.InvalidArgument, "The ID of a CORSRule may have at most %d bytes.", maxCORSRuleID)
	case r.MaxAge != nil && *r.MaxAge < 0:
		return apierr.Errorf(apierr.InvalidArgument, "MaxAgeSeconds must not be negative.")
	}
	for i, method := range r.Methods {
		if r.Methods[i] = strings.ToUpper(method); !isCORSMethod(r.Methods[i]) {
			return apierr.Errorf(apierr.InvalidRequest, "Found unsupported HTTP method in CORS config. Unsupported method is %s. Use GET, PUT, HEAD, POST or DELETE.", printable(method))
		}
	}
	for _, origin := range r.Origins {
		if origin == "" || strings.ContainsFunc(origin, unicode.IsSpace) || strings.Count(origin, "*") > 1 {
			return apierr.Errorf(apierr.InvalidRequest, "AllowedOrigin %q must be one origin with at most one wildcard.", printable(origin))
		}
	}
	for _, name := range r.Headers {
		if !httpguts.ValidHeaderFieldName(name) || strings.Count(name, "*") > 1 {
			return apierr.Errorf(apierr.InvalidRequest, "AllowedHeader %q must be one header name with at most one wildcard.", printable(name))
		}
	}
	for _, name := range r.Expose {
		if !httpguts.ValidHeaderFieldName(name) || strings.Contains(name, "*") {
			return apierr.Errorf(apierr.InvalidRequest, "ExposeHeader %q must be one header name without a wildcard.", printable(name))
		}
	}
	return nil
}

// checkOrigins refuses a new configuration with an origin that no browser can send.
func (c *corsConfig) checkOrigins() error {
	for i := range c.Rules {
		for _, origin := range c.Rules[i].Origins {
			if _, err := browserOrigin(origin); err != nil {
				return apierr.Errorf(apierr.InvalidRequest, "AllowedOrigin %q can never match: %v.", printable(origin), err)
			}
		}
	}
	return nil
}

func isCORSMethod(method string) bool {
	return slices.Contains([]string{"GET", "PUT", "HEAD", "POST", "DELETE"}, method)
}

// document returns the XML that is stored and that GetBucketCors returns.
func (c *corsConfig) document() string {
	x := newXML()
	defer x.release()
	list := func(name string, values []string) {
		for _, value := range values {
			x.elem(name, value)
		}
	}
	x.raw("<CORSConfiguration" + xmlNS + ">")
	for i := range c.Rules {
		rule := &c.Rules[i]
		x.open("CORSRule")
		x.opt("ID", rule.ID)
		list("AllowedOrigin", rule.Origins)
		list("AllowedMethod", rule.Methods)
		list("AllowedHeader", rule.Headers)
		list("ExposeHeader", rule.Expose)
		if rule.MaxAge != nil {
			x.int("MaxAgeSeconds", int64(*rule.MaxAge))
		}
		x.close("CORSRule")
	}
	x.close("CORSConfiguration")
	return string(x.b)
}

func parseCORS(document string) ([]corsRule, error) {
	var config corsConfig
	if err := decodeXML(strings.NewReader(document), &config); err != nil {
		return nil, err
	}
	if err := config.normalize(); err != nil {
		return nil, err
	}
	return config.Rules, nil
}

func (r *corsRule) allows(origin, method string, headers []string) bool {
	return slices.Contains(r.Methods, method) && matchesWildcard(r.Origins, origin) &&
		!slices.ContainsFunc(headers, func(name string) bool { return !matchesWildcard(r.Headers, name) })
}

// matchesWildcard reports whether text matches one of the patterns, in any letter case. A pattern has at most one *.
func matchesWildcard(patterns []string, text string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		prefix, suffix, wildcard := strings.Cut(pattern, "*")
		if !wildcard {
			return strings.EqualFold(pattern, text)
		}
		return len(text) >= len(prefix)+len(suffix) &&
			strings.EqualFold(text[:len(prefix)], prefix) && strings.EqualFold(text[len(text)-len(suffix):], suffix)
	})
}

// corsCache holds the parsed CORS rules of buckets. Its zero value is ready.
type corsCache struct {
	mu struct {
		sync.Mutex
		buckets map[string]corsEntry
		size    int // of all documents, in bytes
	}
}

type corsEntry struct {
	document string
	rules    []corsRule
}

// rules returns the rules in a bucket's current document. A document that cannot be parsed allows nothing.
func (c *corsCache) rules(bucket, document string) []corsRule {
	c.mu.Lock()
	entry := c.mu.buckets[bucket]
	c.mu.Unlock()
	if entry.document == document {
		return entry.rules
	}
	rules, _ := parseCORS(document) // PutBucketCors has validated it
	for _, rule := range rules {
		for i, given := range rule.Origins {
			if origin, err := browserOrigin(given); err == nil { // earlier releases stored any text
				rule.Origins[i] = origin
			}
		}
	}
	c.store(strings.Clone(bucket), corsEntry{document, rules})
	return rules
}

// store adds an entry, and evicts random ones to make room for it.
func (c *corsCache) store(bucket string, entry corsEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.buckets == nil {
		c.mu.buckets = map[string]corsEntry{}
	}
	c.mu.size += len(entry.document) - len(c.mu.buckets[bucket].document)
	delete(c.mu.buckets, bucket)
	for name, old := range c.mu.buckets {
		if c.mu.size <= maxCORSCache {
			break
		}
		c.mu.size -= len(old.document)
		delete(c.mu.buckets, name)
	}
	c.mu.buckets[bucket] = entry
}
