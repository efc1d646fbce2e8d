package compat

import (
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/admin"
	"objstore/internal/test/must"
)

// The frozen rules were set by this user, over HTTP from this address. No other client has it.
const (
	ruleAuthor    = "rule-author"
	authorSecret  = "rule-author-secret"
	authorAddress = "127.0.0.77"
)

// level5 is what a cluster has acknowledged beyond its manifest, using the features of format level 5.
type level5 struct {
	Identities admin.Identities
	Keys       map[string]admin.Key // These came from a backup, and are named as in level2.
	Revoked    []string             // MinIO's latest archive lacks these service accounts.
	backlog
}

// writeLevel5 imports identities, and sets rules for the receivers. Those get a first batch of
// changes, and a policy holds back the second.
func (c *testCluster) writeLevel5(m manifest, via *node, r *receivers) *level5 {
	t := c.t
	f := new(level5)
	m.writer(t, via, bucketName(0)).putStamped("stamped")
	_, err := via.admin.CreateUser(t.Context(), ruleAuthor, admin.UserRequest{
		Key:          admin.KeyRequest{AccessKey: ruleAuthor, Secret: authorSecret},
		AccessChange: admin.AccessChange{Attach: []string{"admin"}}})
	must.Succeed(t, err)
	f.importIdentities(m, via, r)

	r.subscribe(m, asAuthor(via))
	var delivered backlog
	delivered.addBacklog(m.writer(t, via, sourceBucket), "delivered/")
	c.awaitDelivered(m, delivered, r)
	c.denyRules(m, f, via, "old/")
	return f
}

// putStamped stores an object whose metadata fits only because a copy's stamp does not count.
func (w writer) putStamped(key string) {
	const name = "full"
	w.putWith(key, 100, s3.PutObjectInput{Metadata: map[string]string{
		name:              strings.Repeat("x", 2<<10-len(name)),
		"objstore-source": "the original",
	}})
}

func signedBy(accessKey, secret string) func(*s3.Options) {
	return func(o *s3.Options) { o.Credentials = credentials.NewStaticCredentialsProvider(accessKey, secret, "") }
}

// asAuthor returns the node with an S3 client that has the author's key and address.
func asAuthor(via *node) *node {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(authorAddress)}}
	author := *via
	author.s3 = s3.New(via.s3.Options(), signedBy(ruleAuthor, authorSecret), func(o *s3.Options) {
		o.HTTPClient = &http.Client{Transport: &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}}
	})
	return &author
}

// denyRules sets a policy that stops both rules, and adds to their backlogs. The policy names the
// author, the address and the scheme, so it does not stop the events of a rule that has lost any of them.
func (c *testCluster) denyRules(m manifest, f *level5, via *node, prefix string) {
	policy := fmt.Sprintf(`{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"s3:*",
		"Principal":{"AWS":"arn:aws:iam:::user/%s"},"Resource":["arn:aws:s3:::%s","arn:aws:s3:::%[2]s/*"],
		"Condition":{"IpAddress":{"aws:SourceIp":"%s/32"},"Bool":{"aws:SecureTransport":"false"}}}]}`,
		ruleAuthor, sourceBucket, authorAddress)
	_, err := via.s3.PutBucketPolicy(c.t.Context(), &s3.PutBucketPolicyInput{Bucket: new(sourceBucket), Policy: &policy})
	must.Succeed(c.t, err)
	// The rules run on their group's leader, which may be any node.
	for _, n := range c.running() {
		c.poll(n.Name+" to apply the policy", func() error {
			_, err := asAuthor(n).s3.ListObjectsV2(c.t.Context(), &s3.ListObjectsV2Input{Bucket: new(sourceBucket)})
			if errorCode(err) != "AccessDenied" {
				return fmt.Errorf("the author's listing is not denied: %w", err)
			}
			return nil
		})
	}
	f.addBacklog(m.writer(c.t, via, sourceBucket), prefix)
	c.awaitDenied()
}

// awaitDenied waits until both rules are stopped by the policy of denyRules.
func (c *testCluster) awaitDenied() {
	c.t.Helper()
	c.awaitBacklogs("the denial of the rules' author", func(b admin.Backlog) bool {
		return b.Denied && b.Pending > 0 && b.Author == ruleAuthor &&
			strings.Contains(b.LastError, "aws:SecureTransport is false and aws:SourceIp is "+authorAddress)
	})
}

// allowRules checks that the policy of denyRules is in effect, removes it, and waits for the delivery.
func (c *testCluster) allowRules(m manifest, f *level5, r *receivers) {
	c.t.Helper()
	c.awaitDenied()
	_, err := c.running()[0].s3.DeleteBucketPolicy(c.t.Context(), &s3.DeleteBucketPolicyInput{Bucket: new(sourceBucket)})
	must.Succeed(c.t, err)
	c.awaitBacklogs("the end of the denial", func(b admin.Backlog) bool { return !b.Denied })
	c.awaitDelivered(m, f.backlog, r)
}

func (f *level5) verify(t *testing.T, via *node) {
	t.Helper()
	wantJSON(t, "the identities", storedIdentities(t, via), f.Identities)
	f.verifyImportedAccess(t, via)
}
