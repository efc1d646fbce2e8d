package s3

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strings"
	"testing"
	"time"

	"objstore/iam/policy"
	"objstore/s3/auth"
)

// AWS documents this policy for buckets whose objects must not be overwritten.
func TestAPolicyThatRequiresIfNoneMatchPreventsOverwrites(t *testing.T) {
	s := startTeam(t)
	who := s.user(allowing("s3:GetObject", "bucket/*"), allowing("s3:PutObject", "bucket/*", onCondition("Null", policy.KeyIfNoneMatch, "false")))
	s.expect(who, "(200)", "PUT /bucket/new", "x", "If-None-Match", "*")
	s.expect(who, "PreconditionFailed", "PUT /bucket/key", "x", "If-None-Match", "*")
	for _, etag := range []string{`"0"`, `"*"`, `W/"*"`} {
		s.expect(who, accessDenied, "PUT /bucket/key", "x", "If-None-Match", etag)
	}
}

func TestAFormWithAFutureDatePassesNoAgeLimit(t *testing.T) {
	s := startTeam(t)
	who := s.user(allowing("s3:PutObject", "*"), denying("s3:*", "*", onCondition("NumericGreaterThan", policy.KeySignatureAge, "600000")))
	for ahead, code := range map[time.Duration]string{-time.Hour: accessDenied, 0: "(204)", time.Minute: "(204)", 1000 * time.Hour: accessDenied} {
		date := time.Now().Add(ahead).UTC().Format("20060102T150405Z")
		fields := formFields{"key": "new", "bucket": "bucket", "x-amz-algorithm": "AWS4-HMAC-SHA256", "x-amz-date": date,
			"x-amz-credential": who.AccessKey + "/" + date[:8] + "/" + DefaultRegion + "/s3/aws4_request"}
		var conditions []string
		for name, value := range fields {
			conditions = append(conditions, fmt.Sprintf("{%q:%q}", name, value))
		}
		fields["policy"] = base64.StdEncoding.EncodeToString([]byte(`{"expiration":"2090-01-01T00:00:00Z","conditions":[` + strings.Join(conditions, ",") + `]}`))
		key := auth.SigningKey(string(who.Secret), date[:8], DefaultRegion)
		mac := hmac.New(sha256.New, key[:])
		mac.Write([]byte(fields["policy"]))
		fields["x-amz-signature"] = hex.EncodeToString(mac.Sum(nil))
		s.expectOf(code, s.request(t, "POST", "/bucket", fields.encode("data"), "Content-Type", formType))
	}
}
