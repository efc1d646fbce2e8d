package s3

import (
	"crypto/md5"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"regexp"
	"strings"

	"objstore/iam/policy"
	"objstore/internal/edge/forwarded"
	"objstore/internal/keys/sse"
	"objstore/metadata"
	"objstore/object"
	"objstore/s3/apierr"
)

// This file parses and writes the headers of server-side encryption. No error quotes a value,
// because a customer key may have been put into the wrong header.

const (
	sseHeader        = "X-Amz-Server-Side-Encryption"
	kmsKeyHeader     = sseHeader + "-Aws-Kms-Key-Id"
	kmsContextHeader = sseHeader + "-Context"
	bucketKeyHeader  = sseHeader + "-Bucket-Key-Enabled"
	sourceSSEPrefix  = "X-Amz-Copy-Source-Server-Side-Encryption"

	algorithmAES = "AES256"
	algorithmKMS = "aws:kms"
)

// customerHeaders names the three headers that carry one SSE-C key.
type customerHeaders struct{ algorithm, key, md5 string }

var (
	ownKeyHeaders = customerHeaders{
		sseHeader + "-Customer-Algorithm", sseHeader + "-Customer-Key", sseHeader + "-Customer-Key-Md5"}
	sourceKeyHeaders = customerHeaders{
		sourceSSEPrefix + "-Customer-Algorithm", sourceSSEPrefix + "-Customer-Key", sourceSSEPrefix + "-Customer-Key-Md5"}

	// All responses share these values.
	aesValue = []string{algorithmAES}
	kmsValue = []string{algorithmKMS}

	validKeyName = regexp.MustCompile(`^\w[\w.-]*$`)
)

func (c customerHeaders) names() patterns { return patterns{c.algorithm, c.key, c.md5} }

// headerValue is Header.Get for a canonical name, which it need not scan.
func headerValue(h http.Header, name string) string {
	if values := h[name]; len(values) > 0 {
		return values[0]
	}
	return ""
}

// parse returns the key, or nil if the request has none of the headers.
func (c customerHeaders) parse(r *http.Request) (*sse.Key, error) {
	h := r.Header
	algorithm := headerValue(h, c.algorithm)
	text := headerValue(h, c.key)
	digest := headerValue(h, c.md5)
	switch {
	case algorithm == "" && text == "" && digest == "":
		return nil, nil
	case !forwarded.Of(r).Secure:
		return nil, apierr.Errorf(apierr.InvalidArgument, "Requests specifying Server Side Encryption "+
			"with Customer provided keys must be made over a secure connection. Use HTTPS. "+
			"A proxy that serves HTTPS must be in OBJ_TRUSTED_PROXIES, and set X-Forwarded-Proto.")
	case algorithm == "":
		return nil, invalidHeader(c.algorithm, algorithmAES)
	case !strings.EqualFold(algorithm, algorithmAES):
		return nil, apierr.New(apierr.InvalidEncryptionAlgorithm).With("ArgumentName", strings.ToLower(c.algorithm))
	}
	var buffer [64]byte
	decoded, err := base64.StdEncoding.AppendDecode(buffer[:0], []byte(text))
	if err != nil || len(decoded) != len(sse.Key{}) {
		return nil, invalidHeader(c.key, "a key of 32 bytes, in base64")
	}
	key, sum := sse.Key(decoded), md5.Sum(decoded)
	if string(base64.StdEncoding.AppendEncode(buffer[:0], sum[:])) != digest {
		return nil, invalidHeader(c.md5, "the MD5 of the key's 32 bytes, in base64")
	}
	return &key, nil
}

// parseEncryption returns what the headers of a write ask for. Zero is the bucket's default.
func parseEncryption(r *http.Request) (e object.Encryption, err error) {
	h := r.Header
	if e.CustomerKey, err = ownKeyHeaders.parse(r); err != nil {
		return e, err
	}
	switch algorithm := headerValue(h, sseHeader); {
	case e.CustomerKey != nil && algorithm != "":
		return e, invalidHeader(sseHeader, "omitted when a customer key is sent")
	case e.CustomerKey != nil:
		e.Mode = metadata.SSEC
	case algorithm != "":
		if e.Mode, err = parseSSEAlgorithm(algorithm); err != nil {
			return e, err
		}
	}
	if !(patterns{"", "true", "false"}).match(headerValue(h, bucketKeyHeader)) {
		return e, invalidHeader(bucketKeyHeader, "true or false")
	}
	id, context := headerValue(h, kmsKeyHeader), headerValue(h, kmsContextHeader)
	if e.Mode != metadata.SSEKMS && (id != "" || context != "") {
		return e, invalidHeader(sseHeader, "aws:kms when a KMS key or an encryption context is sent")
	}
	if e.KeyName, err = parseKeyID(id); err != nil {
		return e, err
	}
	e.Context, err = parseEncryptionContext(context)
	return e, err
}

// canonicalSSEAlgorithm returns an algorithm in AWS's letter case.
func canonicalSSEAlgorithm(text string) string {
	if strings.EqualFold(text, algorithmAES) {
		return algorithmAES
	}
	return strings.ToLower(text)
}

func parseSSEAlgorithm(text string) (metadata.EncryptionMode, error) {
	switch name := canonicalSSEAlgorithm(text); name {
	case algorithmAES:
		return metadata.SSES3, nil
	case algorithmKMS:
		return metadata.SSEKMS, nil
	case "aws:kms:dsse", "aws:fsx":
		return 0, apierr.Errorf(apierr.NotImplemented, "Encryption with %s is not implemented. Use AES256 or aws:kms.", name)
	}
	return 0, apierr.Errorf(apierr.InvalidArgument, "The server-side encryption algorithm must be AES256 or aws:kms.")
}

// sseAlgorithm undoes parseSSEAlgorithm. It is "" for the other modes.
func sseAlgorithm(mode metadata.EncryptionMode) string {
	switch mode {
	case metadata.SSES3:
		return algorithmAES
	case metadata.SSEKMS:
		return algorithmKMS
	default:
		return ""
	}
}

// parseKeyID returns the name of a master key, or "" for an empty ID.
func parseKeyID(id string) (string, error) {
	if id == "" {
		return "", nil
	}
	name := policy.KMSKeyName(id)
	if len(name) > metadata.MaxKeyName || !validKeyName.MatchString(name) {
		return "", apierr.Errorf(apierr.InvalidArgument, "The KMS key ID must be a name, alias/NAME or a key's ARN. "+
			"A name has up to %d letters, digits, dots, hyphens and underscores.", metadata.MaxKeyName)
	}
	return name, nil
}

// parseEncryptionContext returns the JSON text in the header.
func parseEncryptionContext(header string) (string, error) {
	if header == "" {
		return "", nil
	}
	text, err := base64.StdEncoding.DecodeString(header)
	if err != nil || len(text) > metadata.MaxEncryptionContext || json.Unmarshal(text, new(map[string]string)) != nil {
		return "", invalidHeader(kmsContextHeader,
			"a JSON object of strings, of up to "+itoa(metadata.MaxEncryptionContext)+" bytes, in base64")
	}
	return string(text), nil
}

// setEncryption tells the client how an object or upload is encrypted.
func (q *request) setEncryption(e *metadata.Encryption) {
	switch h := q.w.Header(); e.Mode {
	case metadata.Unencrypted:
	case metadata.SSES3:
		h[sseHeader] = aesValue
	case metadata.SSEKMS:
		h[sseHeader] = kmsValue
		q.w.set(kmsKeyHeader, e.KeyName)
		if e.Context != "" && objectCreations.includes(&q.op.operation) {
			q.w.set(kmsContextHeader, base64.StdEncoding.EncodeToString([]byte(e.Context)))
		}
		if strings.EqualFold(headerValue(q.r.Header, bucketKeyHeader), "true") { // one is used either way
			q.w.set(bucketKeyHeader, "true")
		}
	case metadata.SSEC:
		h[ownKeyHeaders.algorithm] = aesValue
		if digest := q.r.Header[ownKeyHeaders.md5]; digest != nil {
			h[ownKeyHeaders.md5] = digest
		}
	}
}
