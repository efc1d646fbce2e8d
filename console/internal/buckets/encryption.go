package buckets

import (
	"net/http"

	"objstore/console/internal/ui"
)

const (
	sseHeader    = "X-Amz-Server-Side-Encryption"
	kmsKeyHeader = sseHeader + "-Aws-Kms-Key-Id"
)

func describeEncryption(algorithm, key string) string {
	switch {
	case algorithm == "":
		return "None"
	case algorithm == "AES256":
		return "SSE-S3"
	case key == "":
		return "SSE-KMS"
	}
	return "SSE-KMS with the key " + key
}

// defaultEncryption describes how a bucket encrypts new objects.
func defaultEncryption(c *ui.Call, bucket string) string {
	if !c.Viewer.Can("s3:GetEncryptionConfiguration", bucket, "") {
		return notPermitted
	}
	var config struct {
		Algorithm string `xml:"Rule>ApplyServerSideEncryptionByDefault>SSEAlgorithm"`
		Key       string `xml:"Rule>ApplyServerSideEncryptionByDefault>KMSMasterKeyID"`
		Blocked   string `xml:"Rule>BlockedEncryptionTypes>EncryptionType"`
	}
	_, err := c.S3(subresource(http.MethodGet, bucket, "encryption"), &config)
	text := describeEncryption(config.Algorithm, config.Key)
	if config.Blocked != "" {
		text += "; " + config.Blocked + " is blocked"
	}
	return describe(err, text)
}

// sameEncryption returns the headers that encrypt a copy like its source. Without them it would
// get the bucket's default, which may be none.
func sameEncryption(c *ui.Call, bucket string, source *entry) (http.Header, error) {
	stored, err := c.S3(source.request(http.MethodHead, bucket), nil)
	header := http.Header{}
	for _, name := range []string{sseHeader, kmsKeyHeader} {
		if value := stored.Get(name); value != "" {
			header.Set(name, value)
		}
	}
	return header, err
}
