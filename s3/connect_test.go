package s3

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"

	"objstore/s3/auth/authtest"
	"objstore/s3/rdma"
)

const (
	rdmaOffer      = "objrc1:00000000000000000000ffff0a000002:0000:000011:abcdef:1000:10"
	rdmaAnswerText = "objrc1:00000007:0102030405060708090a0b0c0d0e0f10:00000000000000000000ffff0a000001:0000:000012:000001:0400:08"
)

// connecting is a Server that makes connections only.
type connecting struct {
	noDevice
	asked  *rdma.ConnectRequest
	refuse error
}

func (c *connecting) Accept(context.Context, *rdma.Transfer) (rdma.Mover, error) {
	return nil, errors.New("not here")
}

func (c *connecting) Connect(_ context.Context, r *rdma.ConnectRequest) (rdma.Answer, error) {
	c.asked = r
	if c.refuse != nil {
		return rdma.Answer{}, c.refuse
	}
	return rdma.ParseAnswer(rdmaAnswerText)
}

func TestAConnectionIsMadeForWhoSignsItsOffer(t *testing.T) {
	server := &connecting{}
	ts, v := startRDMA(t, rdma.Config{}, server)
	a := ts.do(t, http.MethodPost, rdma.ConnectPath, []byte(rdmaOffer))
	if a.StatusCode != 200 || string(a.body) != rdmaAnswerText {
		t.Fatalf("%d %s", a.StatusCode, a.body)
	}
	if r := server.asked; r == nil || r.AccessKey != testKey || r.Side.Offer() != rdmaOffer || !strings.HasPrefix(r.Remote, "127.0.0.1:") {
		t.Errorf("asked for %+v", r)
	}
	if got := v.take(); got != "RDMAConnect served " {
		t.Errorf("counted %q", got)
	}
}

func TestOffersThatAreNotSignedAsTheyAreConnectNobody(t *testing.T) {
	long := strings.Repeat("0", rdma.MaxConnectBody+1)
	for _, c := range []struct {
		name         string
		method, body string
		hash         string // "": none, the request is not signed
		status       int
		code         string
	}{
		{"no signature", "POST", rdmaOffer, "", 403, "AccessDenied"},
		{"the body is not signed", "POST", rdmaOffer, "UNSIGNED-PAYLOAD", 400, "InvalidRequest"},
		{"the body comes in chunks", "POST", rdmaOffer, "STREAMING-UNSIGNED-PAYLOAD-TRAILER", 400, "InvalidRequest"},
		{"another body was signed", "POST", rdmaOffer, authtest.Hash([]byte("other")), 400, "XAmzContentSHA256Mismatch"},
		{"too long", "POST", long, authtest.Hash([]byte(long)), 400, "InvalidRequest"},
		{"malformed", "POST", "objrc1:", authtest.Hash([]byte("objrc1:")), 400, "InvalidRequest"},
		{"empty", "POST", "", authtest.Hash(nil), 400, "InvalidRequest"},
		{"another method", "PUT", rdmaOffer, authtest.Hash([]byte(rdmaOffer)), 405, "MethodNotAllowed"},
	} {
		server := &connecting{}
		ts, _ := startRDMA(t, rdma.Config{}, server)
		r := ts.request(t, c.method, rdma.ConnectPath, []byte(c.body))
		if c.hash != "" {
			signer().Sign(r, c.hash)
		}
		if a := ts.send(t, r); a.StatusCode != c.status || a.code() != c.code {
			t.Errorf("%s: %d %s, expected %d %s", c.name, a.StatusCode, a.body, c.status, c.code)
		}
		if server.asked != nil {
			t.Errorf("%s: a connection was asked for", c.name)
		}
	}
}

func TestConnectionsThatAreNotMadeSayWhy(t *testing.T) {
	for _, c := range []struct {
		name        string
		cfg         rdma.Config
		server      rdma.Server
		status      int
		reply, says string
		counted     string
	}{
		{"off", rdma.Config{Off: true}, &connecting{}, 501, "501", "<Reason>off</Reason>", "declined off"},
		{"off, where a decline looks like success", rdma.Config{Off: true, DeclineOK: true}, &connecting{}, 501, "501", "<Reason>off</Reason>", "declined off"},
		{"no device", rdma.Config{}, nil, 501, "501", "<Reason>no_device</Reason>", "declined no_device"},
		{"too many", rdma.Config{}, &connecting{refuse: &rdma.Refusal{Reason: "limit"}}, 501, "501", "<Reason>limit</Reason>", "declined limit"},
		{"somebody else's address", rdma.Config{}, &connecting{refuse: &rdma.Refusal{Reason: "address", Denied: true}}, 403, "", "AccessDenied", "denied address"},
	} {
		ts, v := startRDMA(t, c.cfg, c.server)
		a := ts.do(t, http.MethodPost, rdma.ConnectPath, []byte(rdmaOffer))
		if r := a.rdma(); r.status != c.status || r.reply != c.reply || !strings.Contains(string(a.body), c.says) {
			t.Errorf("%s: %+v %s, expected %d, reply %q, %s", c.name, r, a.body, c.status, c.reply, c.says)
		}
		if got := v.take(); got != "RDMAConnect "+c.counted {
			t.Errorf("%s: counted %q, expected %s", c.name, got, c.counted)
		}
	}
}
