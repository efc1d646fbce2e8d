package sigv4

import (
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// CanonicalQuery returns a query in the form that Request.Query needs. It uses the first value of each name.
func CanonicalQuery(query url.Values) string {
	var pairs []string
	for _, name := range slices.SortedFunc(maps.Keys(query), func(a, b string) int { return strings.Compare(EscapeQuery(a), EscapeQuery(b)) }) {
		pairs = append(pairs, EscapeQuery(name)+"="+EscapeQuery(query.Get(name)))
	}
	return strings.Join(pairs, "&")
}

// Presign returns the query string of a presigned GET request. path is escaped, as in Request.
func (s *Signer) Presign(now time.Time, host, path string, query url.Values, lifetime time.Duration) string {
	amzDate := now.UTC().Format(timeFormat)
	date := amzDate[:len(dateFormat)]
	scope := date + "/" + s.region + "/" + s.service + "/aws4_request"
	all := url.Values{
		"X-Amz-Algorithm": {algorithm}, "X-Amz-Credential": {s.accessKey + "/" + scope}, "X-Amz-Date": {amzDate},
		"X-Amz-Expires": {strconv.Itoa(int(lifetime.Seconds()))}, "X-Amz-SignedHeaders": {"host"},
	}
	maps.Copy(all, query)
	signed := CanonicalQuery(all)
	sum := sha256.Sum256([]byte("GET\n" + path + "\n" + signed + "\nhost:" + host + "\n\nhost\n" + UnsignedPayload))
	signature := mac(s.signingKey(date), algorithm+"\n"+amzDate+"\n"+scope+"\n"+hex.EncodeToString(sum[:]))
	return signed + "&X-Amz-Signature=" + hex.EncodeToString(signature)
}
