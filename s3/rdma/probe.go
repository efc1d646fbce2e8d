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

// prober is a Server that tests clients' ports. The class is nil if it is unknown.
type prober interface {
	Probe(ctx context.Context, t *Transfer, nonce []byte) (class *PathOptions, err error)
}

// Probes reports whether the verdict on a port probe predicts that on a transfer.
func (g *Gate) Probes() bool {
	_, ok := g.server.(prober)
	return ok || g.server == nil
}

// Probe judges a port probe (docs/rdma-protocol.md#port-probes), has it sent, and counts the verdict. With
// Served it returns the headers of the response.
func (g *Gate) Probe(ctx context.Context, r *Request, body string) (map[string]string, Verdict) {
	class, v := g.probe(ctx, r, body)
	g.observe(portprobe.Op, v.Outcome, v.Reason)
	if class == nil {
		return nil, v
	}
	return map[string]string{
		headerTrafficClass: strconv.Itoa(int(class.TrafficClass)),
		headerServiceLevel: strconv.Itoa(int(class.ServiceLevel)),
	}, v
}

func (g *Gate) probe(ctx context.Context, r *Request, body string) (*PathOptions, Verdict) {
	token, nonce, err := parseProbe(body)
	server, ok := g.server.(prober)
	switch {
	case err != nil:
		return nil, Verdict{Outcome: Malformed, Reason: ReasonToken, Err: err}
	case g.cfg.Off:
		return nil, decline(ReasonOff, nil)
	case !ok:
		return nil, decline(ReasonNoDevice, nil)
	}
	class, err := server.Probe(ctx, &Transfer{Token: token, Remote: r.Remote, AccessKey: r.AccessKey,
		Began: r.Began, Proxied: forwarded.ThroughProxy(ctx, r.Header), Networks: r.Networks}, nonce)
	if err != nil {
		return nil, refused(err)
	}
	return class, Verdict{Outcome: Served}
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
