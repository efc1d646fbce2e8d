package target

import (
	"cmp"
	"errors"
	"net"
	"net/url"
	"strconv"
	"strings"

	"objstore/internal/base/parse"
	"objstore/internal/edge/arn"
)

var errUserInURL = errors.New("the URL has a user name, password or token, which others can see on a command line: pass it with --key-file")

// splitURL divides a target's URL into the origin, which may be shown, and a webhook's path and
// query. Spellings of one address get the same origin, because another origin starts replication
// over. Errors never quote the text.
func splitURL(kind arn.Kind, text string) (origin, path string, err error) {
	if kind != arn.NATS {
		return splitOne(kind, parse.Trim(text))
	}
	var servers []string
	for server := range strings.SplitSeq(text, ",") {
		if origin, _, err = splitOne(kind, parse.Trim(server)); err != nil {
			return "", "", err
		}
		servers = append(servers, origin)
	}
	return strings.Join(servers, ","), "", nil
}

func splitOne(kind arn.Kind, text string) (origin, path string, err error) {
	ports, form := map[string]string{"http": "80", "https": "443"}, "https://HOST[:PORT] or http://HOST[:PORT]"
	if kind == arn.NATS {
		ports, form = map[string]string{"nats": "4222", "tls": "4222"}, "nats://HOST[:PORT] or tls://HOST[:PORT]"
		if !strings.Contains(text, "://") {
			text = "nats://" + text
		}
	}
	u, err := url.Parse(text)
	switch {
	case err == nil && u.User != nil, strings.Contains(text, "@") && (err != nil || kind != arn.Webhook):
		return "", "", errUserInURL
	case err != nil || ports[u.Scheme] == "" || !validHost(u.Hostname()):
		return "", "", errors.New("the URL must start with " + form)
	}
	port, err := strconv.ParseUint(cmp.Or(u.Port(), ports[u.Scheme]), 10, 16)
	if err != nil || port == 0 {
		return "", "", errors.New("the URL's port must be from 1 to 65535")
	}
	origin = u.Scheme + "://" + net.JoinHostPort(strings.ToLower(u.Hostname()), strconv.FormatUint(port, 10))
	if kind != arn.NATS {
		origin = strings.TrimSuffix(origin, ":"+ports[u.Scheme])
	}
	switch path = u.RequestURI(); {
	case path == "/":
		return origin, "", nil
	case kind == arn.S3:
		return "", "", errors.New("the URL of an S3 target takes no path: each replication rule names its destination bucket")
	case kind == arn.NATS:
		return "", "", errors.New("the URL of a NATS target takes no path: give the subject with --subject")
	case !isWord(path):
		return "", "", errors.New("the URL's query has a space or a character outside ASCII: percent-encode it")
	}
	return origin, path, nil
}

func validHost(host string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyz0123456789-_."
	return net.ParseIP(host) != nil || (host != "" && strings.Trim(strings.ToLower(host), allowed) == "")
}

// isWord reports whether text has only visible ASCII characters.
func isWord(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' })
}
