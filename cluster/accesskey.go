package cluster

import (
	"strings"
	"unicode/utf8"

	"objstore/internal/format"
	"objstore/internal/oerr"
)

// validAccessKey reports whether a new key may have this ID at a format level. In MinIO a user's
// name is its key, so level 3 adds the characters of mail addresses and tenant prefixes. None of
// them needs quoting in a shell or ends the credential in an Authorization header.
func validAccessKey(accessKey string, level uint32) bool {
	extra := "-_."
	if level >= format.WideAccessKeys {
		extra = "-_.@+:"
	}
	return len(accessKey) >= minAccessKey && len(accessKey) <= maxAccessKey &&
		onlyAlnumOr(accessKey, extra)
}

// CheckAccessKey explains why apply would refuse a new key's ID. Apply's own text is frozen, and
// describes level 2. The error does not repeat the ID, which may be a secret in the wrong place.
func (v *View) CheckAccessKey(accessKey string) error {
	if validAccessKey(accessKey, v.Format) {
		return nil
	}
	return oerr.Errorf("cluster.access_key", oerr.InvalidArgument,
		"invalid access key: use %d to %d letters, digits and -_.@+:", minAccessKey, maxAccessKey)
}

// CheckSecret reports whether a new key may have this secret. Apply sees secrets only sealed, so
// the rule is the same at every format level.
func CheckSecret(secret string) error {
	control := func(r rune) bool { return r < ' ' || (r >= 0x7f && r < 0xa0) }
	if len(secret) < minSecret || len(secret) > maxSecret || !utf8.ValidString(secret) ||
		strings.ContainsFunc(secret, control) || secret != strings.TrimSpace(secret) {
		return oerr.Errorf("cluster.seal_secret", oerr.InvalidArgument,
			"invalid secret key: use %d to %d bytes of text without control characters or surrounding spaces",
			minSecret, maxSecret)
	}
	return nil
}
