package iam

import (
	"context"
	"fmt"
	"net/netip"

	"objstore/cluster"
	"objstore/iam/policy"
	"objstore/internal/edge/forwarded"
	"objstore/internal/oerr"
)

// The connection does not tell the whole way of a request. An unlisted proxy may have passed it on
// (see forwarded.Claim), and a body that moves by RDMA is plaintext although its request used HTTPS.
// So a request that is allowed over its connection is decided again for each such leg.
//
// Invariant: a further decision only takes rights away. It is made only if a policy has asked for
// the address or the transport, because otherwise its result would be the same.

// leg replaces condition keys of the connection. The zero value replaces none.
type leg struct {
	claimed bool       // address replaces that of the connection
	address netip.Addr // zero if the proxy stated none that is valid
	plain   bool       // TLS is not used
}

// AdvisedError is the cause of a denial that the caller could not work out from the policies.
type AdvisedError struct {
	Advice string // one or more sentences, which any caller may see
	denial error
}

func (e *AdvisedError) Error() string { return oerr.Message(e.denial) + ". " + e.Advice }
func (e *AdvisedError) Unwrap() error { return e.denial }

// advise adds advice to a denial, and returns other results unchanged.
func advise(err error, advice string) error {
	if !oerr.Is(err, oerr.PermissionDenied) {
		return err
	}
	return oerr.E("iam.authorize", oerr.PermissionDenied, &AdvisedError{advice, err})
}

// decideClaim decides a request for the senders that an unlisted proxy names.
func (a *Authority) decideClaim(ctx context.Context, v *cluster.View, who *Identity, req *Request) error {
	claim := forwarded.ClaimOf(ctx)
	if claim == nil {
		return nil
	}
	legs := []leg{{plain: claim.Plain}}
	if len(claim.Addresses) > 0 {
		legs = nil
	}
	for _, address := range claim.Addresses {
		legs = append(legs, leg{claimed: true, address: address, plain: claim.Plain})
	}
	for _, l := range legs {
		if _, err := a.decideLeg(v, who, req, l); err != nil {
			return advise(err, fmt.Sprintf("X-Forwarded-For or X-Forwarded-Proto says that the request came %s, "+
				"and the policies must allow that too. If a proxy of yours set the header, list it in OBJ_TRUSTED_PROXIES, and allow its clients.", l))
		}
	}
	return nil
}

func (l leg) String() string {
	from := "from an unknown address"
	if l.address.IsValid() {
		from = "from " + l.address.String()
	}
	switch {
	case !l.claimed:
		return "over plain HTTP"
	case l.plain:
		return from + " over plain HTTP"
	}
	return from
}

// senderValues returns aws:SourceIp, aws:SecureTransport or s3:TlsVersion on the leg being decided.
func (e *evaluation) senderValues(key string) ([]string, error) {
	e.askedSender = true
	switch {
	case key == policy.KeySourceIP && e.leg.claimed && !e.leg.address.IsValid():
		return nil, oerr.Errorf("iam.authorize", oerr.PermissionDenied, "a policy has a condition on aws:SourceIp")
	case key == policy.KeySourceIP && e.leg.claimed:
		return e.value(keySourceIP, e.leg.address.String()), nil
	case key == policy.KeySecureTransport && (e.leg.plain || e.overRDMA):
		return e.value(keySecureTransport, "false"), nil
	case key == policy.KeyTLSVersion && (e.leg.plain || e.overRDMA):
		return nil, nil
	}
	return e.outerValues(key)
}

// bucketAllowsRDMA reports whether the bucket's policy allows objstore:UseRDMA by that name. Its
// author has then accepted plaintext. A wildcard, which is for all actions, does not say that.
func (e *evaluation) bucketAllowsRDMA(p compiled) bool {
	if p.err != nil {
		return false
	}
	req := e.request
	req.Action, req.ByName = policy.ActionUseRDMA, true
	e.overRDMA = false
	decision, err := p.policy.Evaluate(&req)
	e.overRDMA = true
	if err != nil {
		e.fail(err)
	}
	return decision == policy.Allow
}
