package e2e

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testwait"
)

// The test logs how long a revocation takes. iam proves the bound with a simulated clock.
func TestRevokedKeysStopWorkingOnEveryNode(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{nodes: 3, env: []string{"OBJ_AUTH_MAX_AGE=3s"}})
	addUser := func(name string) credentials.StaticCredentialsProvider {
		var key admin.Key
		must.Succeed(t, json.Unmarshal(c.run("admin", "user", "add", name, "--policy", "read-only", "--json", "--dir", c.dir), &key))
		return credentials.NewStaticCredentialsProvider(key.AccessKey, key.Secret, "")
	}
	list := func(n node, key aws.CredentialsProvider) error {
		_, err := c.sdk(n, 1).ListBuckets(t.Context(), nil, func(o *s3.Options) { o.Credentials = key })
		return err
	}
	var session credentials.StaticCredentialsProvider
	// AssumeRole needs no quorum, so on a node that is cut off only the age of its copy can make it fail.
	assume := func(n node, key aws.CredentialsProvider) error {
		out, err := sts.New(sts.Options{BaseEndpoint: &n.S3, Region: c.Region, RetryMaxAttempts: 1, Credentials: key}).
			AssumeRole(t.Context(), &sts.AssumeRoleInput{RoleArn: new("arn:aws:iam::000000000000:role/any"), RoleSessionName: new("test")})
		if err == nil {
			session = credentials.NewStaticCredentialsProvider(*out.Credentials.AccessKeyId, *out.Credentials.SecretAccessKey, *out.Credentials.SessionToken)
		}
		return err
	}
	await := func(code string, request func(node, aws.CredentialsProvider) error, key aws.CredentialsProvider, nodes ...node) {
		t.Helper()
		for _, n := range nodes {
			testwait.Await(t, fmt.Sprintf("%s to answer %q", n.Name, code), func() error {
				err := request(n, key)
				if a, _ := answered(err); a.code != code || (code == "" && err != nil) {
					return fmt.Errorf("got error %w", err)
				}
				return nil
			})
		}
	}

	alice, bob := addUser("alice"), addUser("bob")
	await("", assume, alice, c.Nodes...)
	await("", list, session, c.Nodes...)
	c.run("admin", "key", "remove", alice.Value.AccessKeyID, "--dir", c.dir)
	revoked := time.Now()
	await("InvalidAccessKeyId", list, alice, c.Nodes...)
	await("InvalidToken", list, session, c.Nodes...)
	t.Logf("every node refused the key and its session %s after the command", time.Since(revoked))

	// A node restarts after the first root key is gone, and reads the sealed keys from its rows.
	oldRoot := credentials.NewStaticCredentialsProvider(c.AccessKey, c.SecretKey, "")
	c.run("admin", "key", "rotate-root", "--dir", c.dir)
	c.kill("n1")
	c.startNode("n1")
	await("InvalidAccessKeyId", list, oldRoot, c.Nodes...)
	await("", list, credentials.NewStaticCredentialsProvider(c.AccessKey, c.SecretKey, ""), c.Nodes...)
	await("", assume, bob, c.Nodes...)

	c.kill("n1")
	c.kill("n2")
	await("ServiceUnavailable", assume, bob, c.node("n3"))
}
