package s3rdma

import (
	"bytes"
	"net/http"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/aws-sdk-go-v2/service/sts/types"

	"objstore/admin"
	"objstore/client"
	"objstore/iam/oidc/oidctest"
	"objstore/internal/test/testrand"
	"objstore/s3/rdma"
)

// roleSessions creates a role, and returns a function that starts a session for a subject.
func (c *cluster) roleSessions() func(subject string) *types.Credentials {
	ctx, issuer := c.t.Context(), oidctest.New(c.t)
	operator, err := admin.NewClient([]string{"http://" + c.nodes[0].addr + ":9001"}, c.accessKey, c.secretKey, "us-east-1")
	c.check(err)
	_, err = operator.CreateUser(ctx, "job", admin.UserRequest{NoKey: true, AccessChange: admin.AccessChange{Attach: []string{"read-write"}}})
	c.check(err)
	_, err = operator.PutProvider(ctx, "test", admin.ProviderRequest{Issuer: issuer.URL, Audiences: []string{oidctest.Audience}, Keys: issuer.Keys()})
	c.check(err)
	role, err := operator.PutRole(ctx, "job", admin.RoleRequest{Provider: "test", User: "job", Subjects: []string{"pod-*"}})
	c.check(err)
	service := sts.New(sts.Options{BaseEndpoint: new(c.nodes[0].url()), Region: "us-east-1"})
	return func(subject string) *types.Credentials {
		out, err := service.AssumeRoleWithWebIdentity(ctx, &sts.AssumeRoleWithWebIdentityInput{
			RoleArn: &role.ARN, RoleSessionName: new("test"), WebIdentityToken: new(issuer.Token(subject, nil))})
		c.check(err)
		return out.Credentials
	}
}

func TestARenewedRoleSessionKeepsItsConnectionsAndPenalties(t *testing.T) {
	const n = 100_000
	c := start(t, 1)
	root := c.client(0, nil)
	c.bucket(root, "bucket")
	assume := c.roleSessions()
	put := func(subject, token string) answer { // each with a new session
		s := assume(subject)
		signer := &cluster{t: t, nodes: c.nodes, accessKey: *s.AccessKeyId, secretKey: *s.SecretAccessKey}
		return signer.do(http.MethodPut, "/bucket/key", token, "x-amz-security-token", *s.SessionToken)
	}
	cl := c.client(0, func(cfg *client.Config) {
		s := assume("pod-1")
		cfg.AccessKey = *s.AccessKeyId
		cfg.SecretKey = *s.SecretAccessKey
		cfg.SessionToken = *s.SessionToken
		cfg.Transport = client.TransportRC
	})
	b, body := c.buffer(cl, n), random(testrand.Stream(t), n)
	copy(b.Bytes(), body)
	connection, err := cl.Connect(t.Context())
	c.check(err)
	defer connection.Close()
	token, err := connection.Token(b, 0, n)
	c.check(err)
	if a := put("pod-2", token); a.status != http.StatusForbidden {
		t.Errorf("another subject used the connection: %v", a)
	}
	a := put("pod-1", token)
	if _, got := c.get(0, "key"); a.bytes() != n || !bytes.Equal(got, body) {
		t.Fatalf("the connection did not serve the renewed session: %v", a)
	}

	good := c.token(c.buffer(root, n), 0, n)
	c.poll("a penalty", func() error {
		if a := put("pod-1", good[:26]+"00ffff01"+good[34:]); a.header.Get(rdma.HeaderReason) != "penalty" {
			return errorf("%v", a)
		}
		return nil
	})
	if a := put("pod-2", good); a.status != http.StatusOK {
		t.Errorf("another subject shares the penalty: %v", a)
	}
	if !strings.Contains(c.nodes[0].said(), "role/job/pod-1") {
		t.Error("the log does not name the subject")
	}
}
