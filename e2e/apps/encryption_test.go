package apps

import (
	"crypto/md5"
	"encoding/base64"
	"encoding/hex"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/cmd/objstore/devcluster"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testrand"
)

const (
	customerKey = "a-customer-key-that-has-32-bytes"

	// The ways to encrypt. With the first two, the application is not told about encryption.
	defaultS3, defaultKMS, askS3, askKMS, askCustomer = "default-s3", "default-kms", "s3", "kms", "customer"
)

// encryptionFixture is the test of one application with one mode. The application uploads the folder
// "source" to up/, copies that to copy/ within the store, and downloads the copy to "downloaded".
type encryptionFixture struct {
	*fixture
	mode, caFile string
}

func TestApplicationsEncrypt(t *testing.T) {
	cluster := &devcluster.State{AccessKey: "root-key", SecretKey: "root-secret"}
	n := testcluster.StartHTTPS(t, testcluster.MasterKey(t),
		"OBJ_ROOT_ACCESS_KEY="+cluster.AccessKey, "OBJ_ROOT_SECRET_KEY="+cluster.SecretKey)
	cluster.Nodes = []devcluster.NodeState{{S3: n.S3()}, {S3: n.S3()}}
	if _, err := n.Run(t.Context(), "admin", "kms", "add", "tenant", "--dir", n.Dirs[0]); err != nil {
		t.Fatal(err)
	}
	apps := map[string]func(*encryptionFixture){
		"boto3": encryptWithBoto3, "mc": encryptWithMC, "s3cmd": encryptWithS3cmd, "s5cmd": encryptWithS5cmd,
		"rclone": func(f *encryptionFixture) { encryptWithRclone(f, testenv.Program(f, "rclone")) },
	}
	modes := []string{defaultKMS, askCustomer} // those whose ETags are no MD5s
	if testcluster.SoakSize(false, true) {
		modes = append(modes, defaultS3, askS3, askKMS)
		apps["aws"] = func(f *encryptionFixture) { encryptWithAWS(f, testenv.Program(f, "aws")) }
		apps["recent-aws"] = func(f *encryptionFixture) { encryptWithAWS(f, testenv.AppTool(f, "kubernetes/bin/aws")) }
		apps["recent-rclone"] = func(f *encryptionFixture) { encryptWithRclone(f, testenv.AppTool(f, "opentofu/bin/rclone")) }
	}
	for name, app := range apps {
		for _, mode := range modes {
			if mode == askCustomer && (name == "s3cmd" || name == "s5cmd") { // they have no such option
				continue
			}
			t.Run(name+"-"+mode, func(t *testing.T) {
				t.Parallel()
				f := &encryptionFixture{newFixture(t, cluster, name+"-"+mode), mode, n.TLS.File}
				f.env = append(f.env, "SSL_CERT_FILE="+f.caFile)
				options := f.verifier.Options()
				options.HTTPClient = &http.Client{Transport: n.TLS.Transport()}
				f.verifier = s3.New(options)
				f.roundTrip(app)
			})
		}
	}
}

func (f *encryptionFixture) roundTrip(app func(*encryptionFixture)) {
	f.createBucket()
	want := &types.ServerSideEncryptionByDefault{SSEAlgorithm: "AES256"}
	if f.mode == defaultKMS || f.mode == askKMS {
		want = &types.ServerSideEncryptionByDefault{SSEAlgorithm: "aws:kms", KMSMasterKeyID: new("tenant")}
	}
	if f.mode == defaultS3 || f.mode == defaultKMS {
		_, err := f.verifier.PutBucketEncryption(f.Context(), &s3.PutBucketEncryptionInput{Bucket: &f.bucket,
			ServerSideEncryptionConfiguration: &types.ServerSideEncryptionConfiguration{
				Rules: []types.ServerSideEncryptionRule{{ApplyServerSideEncryptionByDefault: want}}}})
		f.check(err)
	}
	files := tree{"empty": {}, "inline": testrand.Bytes(100, "inline"), "whole": testrand.Bytes(300_000, "whole"),
		"large": testrand.Bytes(16<<20+1, "large")}
	f.writeTree("source", files)
	app(f)
	f.requireTree(f.readTree("downloaded"), files)
	for name, data := range files {
		in := &s3.GetObjectInput{Bucket: &f.bucket, Key: new("up/" + name), ChecksumMode: types.ChecksumModeEnabled}
		if f.mode == askCustomer { // which fails for any other object
			sum, encode := md5.Sum([]byte(customerKey)), base64.StdEncoding.EncodeToString
			in.SSECustomerAlgorithm, want.SSEAlgorithm = new("AES256"), ""
			in.SSECustomerKey, in.SSECustomerKeyMD5 = new(encode([]byte(customerKey))), new(encode(sum[:]))
		}
		object, err := f.verifier.GetObject(f.Context(), in)
		f.check(err)
		got, err := io.ReadAll(object.Body)
		object.Body.Close()
		f.check(err)
		f.requireBytes(name, got, data)
		if object.ServerSideEncryption != want.SSEAlgorithm || aws.ToString(object.SSEKMSKeyId) != aws.ToString(want.KMSMasterKeyID) {
			f.Errorf("%s has the encryption %q with the key %q", name, object.ServerSideEncryption, aws.ToString(object.SSEKMSKeyId))
		}
		if _, parts, _ := strings.Cut(strings.Trim(*object.ETag, `"`), "-"); name == "large" && parts <= "1" {
			f.Errorf("the large file has the ETag %s, want several parts", *object.ETag)
		}
	}
}

// flags returns those that ask for the fixture's mode.
func (f *encryptionFixture) flags(s3, kms, customer string) []string {
	return strings.Fields(map[string]string{askS3: s3, askKMS: kms, askCustomer: customer}[f.mode])
}

func encryptWithBoto3(f *encryptionFixture) {
	f.env = append(f.env, "AWS_CA_BUNDLE="+f.caFile)
	f.python("boto3_encryption.py", f.flags("ServerSideEncryption=AES256",
		"ServerSideEncryption=aws:kms SSEKMSKeyId=tenant", "SSECustomerAlgorithm=AES256 SSECustomerKey="+customerKey)...)
}

func encryptWithAWS(f *encryptionFixture, program string) {
	sync := slices.Concat([]string{"--endpoint-url", f.endpoint, "--ca-bundle", f.caFile, "s3", "sync"},
		f.flags("--sse=AES256", "--sse=aws:kms --sse-kms-key-id=alias/tenant", "--sse-c=AES256 --sse-c-key="+customerKey))
	up, copied := "s3://"+f.bucket+"/up", "s3://"+f.bucket+"/copy"
	f.run(program, append(sync, "source", up)...)
	f.run(program, slices.Concat(sync, []string{up, copied},
		f.flags("", "", "--sse-c-copy-source=AES256 --sse-c-copy-source-key="+customerKey))...)
	f.run(program, append(sync, copied, "downloaded")...)
}

func encryptWithMC(f *encryptionFixture) {
	mc, bucket := testenv.AppTool(f, "conda/bin/mc"), "store/"+f.bucket
	f.env = append(f.env, "MC_UPDATE=off", "MINIO_UPDATE=off")
	f.run(mc, "alias", "set", "--", "store", f.endpoint, f.cluster.AccessKey, f.cluster.SecretKey)
	mirror := append([]string{"mirror"}, f.flags("--enc-s3 "+bucket, "--enc-kms "+bucket+"=tenant",
		"--enc-c "+bucket+"="+hex.EncodeToString([]byte(customerKey)))...)
	f.run(mc, append(mirror, "--checksum=crc32c", "source", bucket+"/up")...)
	f.run(mc, append(mirror, bucket+"/up", bucket+"/copy")...)
	f.run(mc, append(mirror, bucket+"/copy", "downloaded")...)
}

func encryptWithRclone(f *encryptionFixture, rclone string) {
	f.run(rclone, append([]string{"config", "create", "store", "s3", "provider=Other", "env_auth=true",
		"endpoint=" + f.endpoint, "upload_cutoff=5M", "copy_cutoff=5M"},
		f.flags("server_side_encryption=AES256", "server_side_encryption=aws:kms sse_kms_key_id=tenant",
			"sse_customer_algorithm=AES256 sse_customer_key="+customerKey)...)...)
	up, copied := "store:"+f.bucket+"/up", "store:"+f.bucket+"/copy"
	f.run(rclone, "sync", "--retries=1", "source", up)
	f.run(rclone, "sync", "--retries=1", up, copied)
	f.run(rclone, "sync", "--retries=1", copied, "downloaded")
	f.run(rclone, "check", "source", copied)
}

func encryptWithS3cmd(f *encryptionFixture) {
	s3cmd, host := testenv.Program(f, "s3cmd"), strings.TrimPrefix(f.endpoint, "https://")
	sync := append([]string{"sync", "--host", host, "--host-bucket", host, "--ca-certs", f.caFile},
		f.flags("--server-side-encryption", "--server-side-encryption-kms-id=tenant", "")...)
	up, copied := "s3://"+f.bucket+"/up/", "s3://"+f.bucket+"/copy/"
	for _, step := range [][]string{{"source/", up}, {up, copied}, {copied, "downloaded/"}} {
		if _, warnings, err := f.try(s3cmd, append(sync, step...)...); err != nil || len(warnings) > 0 {
			f.Fatalf("s3cmd sync %q: %v\n%s", step, err, warnings) // an MD5 mismatch is only a warning
		}
	}
	f.requireBytes("the output of a repeated sync", f.run(s3cmd, append(sync, "--dry-run", "source/", up)...), nil)
}

func encryptWithS5cmd(f *encryptionFixture) {
	s5cmd, bucket := testenv.AppTool(f, "conda/bin/s5cmd"), "s3://"+f.bucket
	cp := append([]string{"--endpoint-url", f.endpoint, "cp", "--part-size=5"},
		f.flags("--sse=AES256", "--sse=aws:kms --sse-kms-key-id=tenant", "")...)
	f.run(s5cmd, append(cp, "source/", bucket+"/up/")...)
	f.run(s5cmd, append(cp, bucket+"/up/*", bucket+"/copy/")...)
	f.run(s5cmd, append(cp, bucket+"/copy/*", "downloaded/")...)
}
