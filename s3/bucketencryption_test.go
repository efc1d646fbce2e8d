package s3

import (
	"strings"
	"testing"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/metadata"
)

func TestABucketsDefaultEncryptsUntilItIsDeleted(t *testing.T) {
	t.Parallel() // each change takes two seconds
	s := startEncrypting(t)
	user, mode := s.user(allowing("s3:PutObject s3:GetObject", "*")), sseMode{create: withKMSKey("payroll")}
	s.expect(s.root, "(200)", "PUT /bucket?encryption",
		encryptionRule(byDefault("aws:kms", " alias/payroll\n")+blocking("SSE-C")+"<BucketKeyEnabled>true</BucketKeyEnabled>"))
	got, err := s.sdk(s.root).GetBucketEncryption(t.Context(), &awss3.GetBucketEncryptionInput{Bucket: new("bucket")})
	s.check(got, err)
	if rule := got.ServerSideEncryptionConfiguration.Rules[0]; !*rule.BucketKeyEnabled ||
		*rule.ApplyServerSideEncryptionByDefault.KMSMasterKeyID != "payroll" || rule.BlockedEncryptionTypes.EncryptionType[0] != "SSE-C" {
		t.Errorf("the rule is %+v", rule)
	}
	for _, headers := range [][]string{{"x-amz-copy-source", "bucket/key"}, nil, mode.create} { // none needs a grant
		s.expectStored(s.expect(user, "(200)", "PUT /bucket/key", "data", headers...), "/bucket/key", "data", mode)
	}
	s.expectEncryption(s.expect(user, "(200)", "POST /bucket/key?uploads", ""), mode.create)
	s.expectEncryption(s.expect(user, "(200)", "PUT /bucket/key", "", withSSES3...), withSSES3)
	s.expect(user, "AccessDenied", "PUT /bucket/key", "", withSSEC...)

	otherKey := s.beginUpload(s.root, withKMSKey("models")...)
	for _, forcesDefault := range []struct {
		condition string
		headers   []string
	}{
		{`"Condition":{"Null":{"s3:x-amz-server-side-encryption":true}}`, nil},
		{`"Condition":{"Null":{"s3:x-amz-server-side-encryption":false,"s3:x-amz-server-side-encryption-aws-kms-key-id":true}}`, withKMSKey("")},
	} {
		forced := s.user(allowing("s3:PutObject", "*", forcesDefault.condition))
		upload := s.beginUpload(forced, forcesDefault.headers...)
		s.expect(forced, "(200)", "POST "+upload, listOfPart(s.expect(forced, "(200)", "PUT "+upload+"&partNumber=1", "data")))
		s.expect(forced, "AccessDenied", "PUT "+otherKey+"&partNumber=1", "data")
	}

	s.expect(s.root, "(204)", "DELETE /bucket?encryption", "")
	s.expect(s.root, "ServerSideEncryptionConfigurationNotFoundError", "GET /bucket?encryption", "")
	s.expectEncryption(s.expect(user, "(200)", "PUT /bucket/key", ""), nil)
}

func TestABadEncryptionConfigurationIsRefused(t *testing.T) {
	s, good := startTeam(t), byDefault("AES256", "")
	for code, rules := range map[string][]string{
		"MalformedXML":    {"", good + good, good + "</Rule><Rule>" + good, blocking("SSE-S3"), blocking("SSE-C") + blocking("NONE")},
		"InvalidArgument": {byDefault("", ""), byDefault("AES256", "models"), byDefault("aws:kms", "a b")},
		"NotImplemented":  {byDefault("aws:kms:dsse", ""), good + "<Future/>"},
	} {
		for _, rule := range rules {
			s.expect(s.root, code, "PUT /bucket?encryption", encryptionRule(rule))
		}
	}
	for _, method := range []string{"PUT", "GET", "DELETE"} {
		s.expect(s.root, "NoSuchBucket", method+" /absent?encryption", encryptionRule(good))
	}
}

func FuzzEncryptionConfiguration(f *testing.F) {
	f.Add(encryptionRule(byDefault("aws:kms", "alias/k") + blocking("SSE-C")))
	parse := func(text string) (metadata.DefaultEncryption, error) {
		var in encryptionConfigXML
		if err := decodeXML(strings.NewReader(text), &in); err != nil {
			return metadata.DefaultEncryption{}, err
		}
		return in.config()
	}
	f.Fuzz(func(t *testing.T, text string) {
		config, err := parse(text)
		if err != nil || config == (metadata.DefaultEncryption{}) {
			return
		}
		var x xmlBuf
		x.encryptionConfig(config)
		if again, err := parse(string(x.b)); err != nil || again != config {
			t.Fatalf("%+v came back as %+v, %v", config, again, err)
		}
	})
}
