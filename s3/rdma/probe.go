package rdma

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"objstore/internal/edge/forwarded"
	"objstore/internal/edge/portprobe"
)

// Probe judges a port probe (docs/rdma-protocol.md#port-probes), has it sent, and counts the verdict. With
// Served it returns the headers of the response.
func (g *Gate) Probe(ctx context.Context, r *Request, body string) (map[string]string, Verdict) {
	headers, v := g.probe(ctx, r, body)
	g.observe(portprobe.Op, v.Outcome, v.Reason)
	return headers, v
}

func (g *Gate) probe(ctx context.Context, r *Request, body string) (map[string]string, Verdict) {
	token, nonce, err := parseProbe(body)
	switch {
	case err != nil:
		return nil, Verdict{Outcome: Malformed, Reason: ReasonToken, Err: err}
	case g.cfg.Off:
		return nil, decline(ReasonOff, nil)
	case g.server == nil:
		return nil, decline(ReasonNoDevice, nil)
	}
	class, err := g.server.Probe(ctx, &Transfer{Token: token, Remote: r.Remote, AccessKey: r.AccessKey,
		Began: r.Began, Proxied: forwarded.ThroughProxy(ctx, r.Header), Networks: r.Networks}, nonce)
	if err != nil {
		return nil, refused(err)
	}
	headers := map[string]string{}
	if class != nil {
		headers[headerTrafficClass] = strconv.Itoa(int(class.TrafficClass))
		headers[headerServiceLevel] = strconv.Itoa(int(class.ServiceLevel))
	}
	if mtu := g.server.MTUTo(token); mtu != 0 {
		headers[portprobe.HeaderMTU] = strconv.Itoa(mtu)
	}
	return headers, Verdict{Outcome: Served}
}

// parseProbe reads a token, and the nonce that may follow it. The token's size is the nonce's.
func parseProbe(body string) (Token, []byte, error) {
	text, digits, _ := strings.Cut(strings.TrimSpace(body), " ")
	token, err := ParseToken(text)
	if err != nil {
		return Token{}, nil, err
	}
	nonce, err := hex.DecodeString(digits)
	switch {
	case err != nil || (len(nonce) != 0 && len(nonce) != portprobe.NonceBytes):
		err = fmt.Errorf("nonce: expected %d hexadecimal digits", 2*portprobe.NonceBytes)
	case len(nonce) != 0 && token.LID == 0:
		err = errors.New("read a nonce, expected one only after a DC token with a LID")
	case int64(token.Size) != int64(len(nonce)):
		err = fmt.Errorf("size: read %d, expected %d", token.Size, len(nonce))
	}
	return token, nonce, err
}
