package s3

import (
	"errors"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/net/idna"
)

// browserOrigin rewrites an AllowedOrigin as browsers write the Origin header (RFC 6454, section
// 6.2): without a final slash or a default port, and with an ASCII host. It fails for a value that
// no Origin can match. Rules are stored as they were given, because Terraform compares them.
func browserOrigin(origin string) (string, error) {
	scheme, host, hasScheme := strings.Cut(strings.ToLower(origin), "://")
	if hasScheme {
		scheme += "://"
	} else {
		scheme, host = "", scheme
	}
	host, path, _ := strings.Cut(host, "/")
	wildcard := strings.Contains(scheme+host, "*")
	switch {
	case (path != "" && path != "*") || strings.ContainsAny(host, "?#@,;\"'\\%"):
		return "", errors.New("give only one scheme, host and port, as in https://app.example:8443")
	case scheme+host == "null" || scheme+host == "file://": // sandboxed pages, local files and web views
		return scheme + host, nil
	case !hasScheme && (!wildcard || !mayStartOrigin(host)):
		return "", errors.New("it needs a scheme, as in https://" + printable(host))
	case !wildcard:
		return exactOrigin(scheme, host)
	case !isASCII(scheme + host):
		return "", errors.New("write a host with a wildcard in its ASCII (xn--) form")
	}
	trimmed := strings.TrimSuffix(host, defaultPort(scheme))
	if trimmed != host && strings.HasSuffix(trimmed, "*") { // trimming would allow every port
		return "", errors.New("browsers omit the default port")
	}
	return scheme + trimmed, nil
}

// mayStartOrigin reports whether the text before a pattern's wildcard can be part of a scheme.
func mayStartOrigin(pattern string) bool {
	start, _, _ := strings.Cut(pattern, "*")
	return start == "http:" || start == "https:" || !strings.ContainsAny(start, ".:")
}

func exactOrigin(scheme, host string) (string, error) {
	u, err := url.Parse(scheme + host)
	if err != nil || u.Scheme+"://" != scheme || u.Hostname() == "" {
		return "", errors.New("it is not a URL such as https://app.example:8443")
	}
	host = u.Hostname()
	if ip, err := netip.ParseAddr(host); err == nil && ip.Is6() {
		host = "[" + ip.String() + "]"
	} else if !isASCII(host) || strings.Contains(host, ":") {
		if host, err = idna.Lookup.ToASCII(host); err != nil || host == "" {
			return "", errors.New("its host is not a valid name")
		}
	}
	if u.Port() != "" {
		port, err := strconv.ParseUint(u.Port(), 10, 16)
		if err != nil {
			return "", errors.New("its port must be at most 65535")
		}
		host += ":" + itoa(int64(port))
	}
	return scheme + strings.TrimSuffix(host, defaultPort(scheme)), nil
}

func defaultPort(scheme string) string {
	return map[string]string{"http://": ":80", "https://": ":443"}[scheme]
}

func isASCII(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r > unicode.MaxASCII })
}
