package target

import (
	"encoding/base64"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"objstore/internal/edge/arn"
)

// minSecretLen is the length from which a secret is searched for in messages. A shorter one matches
// ordinary words, and the gaps would spell it out.
const minSecretLen = 6

// hiddenPath stands for a webhook's path and query.
const hiddenPath = "/***"

var (
	ordinaryWord = regexp.MustCompile(`^[A-Za-z][a-z]{0,14}$`)
	fragment     = regexp.MustCompile(`[\w-]+`) // what JSON, HTML and URL escaping leave unchanged
)

func (e Endpoint) redact(text string) string {
	secrets := []string{string(e.SecretKey), string(e.Password), string(e.Token),
		base64.StdEncoding.EncodeToString([]byte(e.User + ":" + string(e.Password)))} // as in basic authentication
	if u, err := url.Parse(e.URL); err == nil && e.Kind == arn.Webhook {
		return redactWebhook(text, u, secrets)
	}
	return hide(text, secrets)
}

// redactWebhook hides a URL's path and query besides the secrets. A receiver may repeat only one
// part of the URL, escape it, or cut it short. Nothing says which part is secret, so all are hidden
// except ordinary words: for /events/x7Kq92mZ, "x7Kq92" is hidden and "events" is not.
func redactWebhook(text string, u *url.URL, secrets []string) string {
	if u.RequestURI() != "/" {
		text = strings.ReplaceAll(text, u.String(), u.Scheme+"://"+u.Host+hiddenPath)
	}
	harmless := func(s string) bool {
		return len(s) < minSecretLen || ordinaryWord.MatchString(s) || strings.Contains(u.Host, s)
	}
	secrets = append(secrets, slices.DeleteFunc(urlParts(u), harmless)...)
	all := strings.Join(secrets, " ")
	text = hide(text, slices.Concat(secrets, strings.Split(u.RawQuery, "&"),
		[]string{u.RawQuery, u.EscapedPath(), u.Path, strings.ReplaceAll(u.Path, "/", `\/`)}))
	return fragment.ReplaceAllStringFunc(text, func(s string) string {
		if harmless(s) || !strings.Contains(all, s) {
			return s
		}
		return "***"
	})
}

// urlParts returns the path segments and query values, raw and decoded. A parameter without a value
// counts as a value.
func urlParts(u *url.URL) (parts []string) {
	raw := strings.Split(u.EscapedPath(), "/")
	for parameter := range strings.SplitSeq(u.RawQuery, "&") {
		if _, value, _ := strings.Cut(parameter, "="); strings.Trim(value, "=") != "" { // not base64 padding
			parameter = value
		}
		raw = append(raw, parameter)
	}
	for _, s := range raw {
		asPath, _ := url.PathUnescape(s) // empty if s is malformed
		asQuery, _ := url.QueryUnescape(s)
		parts = append(parts, s, asPath, asQuery)
	}
	return slices.Compact(parts)
}

// hide replaces the secrets in text. It sorts them by length, because one may contain another.
func hide(text string, secrets []string) string {
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) })
	var pairs []string
	for _, s := range secrets {
		if len(s) >= minSecretLen {
			pairs = append(pairs, s, "***")
		}
	}
	pairs = append(pairs, "://", "://") // the path /events is not the host in https://events.example
	return strings.NewReplacer(pairs...).Replace(text)
}
