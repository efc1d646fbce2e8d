package rdma

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"objstore/internal/edge/forwarded"
)

// Outcomes, as the metric's label.
const (
	Malformed = "malformed" // 400, no reply header
	Declined  = "declined"  // reply 501
	Denied    = "denied"    // 403, no reply header
	Served    = "served"
	Failed    = "failed"   // 500 with reply 500
	S3Error   = "s3_error" // an end that HTTP would have got too, such as 404 or a hang-up; no reply header
)

// Reasons, as the metric's label; a Server has its own besides.
const (
	ReasonNone           = ""
	ReasonOff            = "off"
	ReasonNoDevice       = "no_device"
	ReasonForeignToken   = "foreign_token"
	ReasonForeignHeaders = "foreign_headers"
	ReasonOperation      = "operation" // only GetObject, BatchGetObjects, PutObject and UploadPart move bodies over RDMA
	ReasonBody           = "body"      // the request brings a body of its own as well
	ReasonWindow         = "window"    // more bytes than the client's memory has room for
	ReasonToken          = "token"
	ReasonSize           = "size"     // a PUT of no bytes
	ReasonUnsigned       = "unsigned" // the signature does not cover HeaderInfo, or HeaderDescriptor and its two companions
	ReasonSigV2          = "sigv2"    // the request has a Version 2 signature
	ReasonRequests       = "requests" // overload: the node's request limit is reached
	ReasonBuffers        = "buffers"  // overload: the object engine has no capacity
	ReasonQueue          = "queue"    // overload: the limit of RDMA transfers is reached
	ReasonTimeout        = "timeout"  // HeaderTimeout is malformed

	ReasonTLSRequired = "tls_required" // a policy denies the request over plain HTTP
)

// TLSRequired is the refusal of a body that a policy allows only over TLS.
func TLSRequired() *Refusal {
	return &Refusal{Reason: ReasonTLSRequired,
		Advice: "a policy requires TLS, and RDMA is not encrypted; to accept that, allow objstore:UseRDMA in the bucket policy"}
}

// Config is what an operator sets.
type Config struct {
	Off       bool // decline everything (OBJ_S3_RDMA=off)
	DeclineOK bool // OBJ_S3_RDMA_DECLINE=ok: a decline looks like success to HTTP

	ClientTimeout time.Duration // every client waits at least this long (OBJ_S3_RDMA_CLIENT_TIMEOUT); 0 is MinTimeout
}

// Observe hears of each verdict.
type Observe func(op, outcome, reason string)

// Gate judges requests.
type Gate struct {
	cfg     Config
	server  Server // nil: no device
	observe Observe
}

// NewGate makes a gate. server and observe may be nil.
func NewGate(cfg Config, server Server, observe Observe) *Gate {
	if observe == nil {
		observe = func(string, string, string) {}
	}
	return &Gate{cfg, server, observe}
}

// Request is what the gate has to know of a request whose signature covers every x-amz-* header.
type Request struct {
	Op        string
	Direction Direction // 0 when the operation moves no body over RDMA
	Ignore    bool      // a token means nothing: HeadObject
	Header    http.Header
	EmptyBody bool
	Remote    string
	AccessKey string
	Began     time.Time

	InfoSigned       bool // the signature covers HeaderInfo
	DescriptorSigned bool // it covers HeaderDescriptor, HeaderDescriptorSize and HeaderDescriptorAddress
	SigV2            bool // the request has a Version 2 signature, which is declined
	RequiresTLS      bool // a policy forbids its body in plaintext

	Networks  *Networks // as in Transfer
	Scattered bool      // as in Transfer; the HTTP body lists the destinations
	Promise   Promise   // as in Transfer
}

// TokenHeader returns the lower-case name of the header that carries the request's token.
func (r *Request) TokenHeader() string {
	return strings.ToLower(cmp.Or(tokenHeader(r.Header), HeaderToken))
}

// Verdict is the gate's answer. The zero Verdict is for a request that does not ask for RDMA.
type Verdict struct {
	Outcome string // "", Malformed, Declined, Denied or Served
	Reason  string
	Err     error // what was wrong, for the client when Malformed, otherwise for the log
	Size    int64 // bytes of the client's window, when Served
	Mover   Mover // when Served; the caller closes it
}

// Check judges a request. It counts everything but Served, which Done counts.
func (g *Gate) Check(ctx context.Context, r *Request) Verdict {
	v := g.judge(ctx, r)
	if v.Outcome != "" && v.Outcome != Served {
		g.observe(r.Op, v.Outcome, v.Reason)
	}
	return v
}

// Done counts how a request ended that Check said Served of: Served, Failed, S3Error, or Declined for a window too small.
func (g *Gate) Done(op, outcome, reason string) { g.observe(op, outcome, reason) }

// DeclineOK says that a declined PUT is answered 200 and a declined GET over HTTP.
func (g *Gate) DeclineOK() bool { return g.cfg.DeclineOK }

func (g *Gate) judge(ctx context.Context, r *Request) Verdict {
	if advice := r.unsignedAdvice(); advice != "" && !r.Ignore && !r.SigV2 {
		return refused(&Refusal{Reason: ReasonUnsigned, Advice: advice})
	}
	has := HasToken(r.Header)
	foreign, isForeign := foreignHeader(r.Header, r.EmptyBody && r.Direction == Put)
	if !has && !isForeign || r.Ignore {
		return Verdict{}
	}
	if r.SigV2 {
		return refused(&Refusal{Reason: ReasonSigV2, Advice: "RDMA requires Signature Version 4 (AWS4-HMAC-SHA256)"})
	}
	var t Token
	var err error
	if has {
		if t, err = ReadToken(r.Header); err != nil && !IsForeign(err) {
			return Verdict{Outcome: Malformed, Reason: ReasonToken, Err: fmt.Errorf("%s: %w", r.TokenHeader(), err)}
		}
		if err == nil && t.Size == 0 && r.Direction == Put {
			return Verdict{Outcome: Malformed, Reason: ReasonSize, Err: fmt.Errorf("%s: read a size of 0, expected at least one byte; an empty object is put without RDMA", r.TokenHeader())}
		}
	}
	switch {
	case g.cfg.Off:
		return decline(ReasonOff, nil)
	case err != nil:
		return decline(ReasonForeignToken, err)
	case isForeign:
		return decline(ReasonForeignHeaders, fmt.Errorf("header %s", foreign))
	case r.Direction == 0:
		return decline(ReasonOperation, nil)
	case !r.EmptyBody && !r.Scattered:
		return refused(&Refusal{Reason: ReasonBody, Advice: "the HTTP body must be empty and not aws-chunked; in NIXL, set req_checksum=required"})
	case g.server == nil:
		return decline(ReasonNoDevice, nil)
	case r.RequiresTLS:
		return refused(TLSRequired())
	}
	return g.accept(ctx, r, t)
}

func (g *Gate) accept(ctx context.Context, r *Request, t Token) Verdict {
	m, err := g.server.Accept(ctx, &Transfer{Direction: r.Direction, Token: t, Remote: r.Remote, AccessKey: r.AccessKey, Began: r.Began,
		Proxied: forwarded.ThroughProxy(ctx, r.Header), Networks: r.Networks, Scattered: r.Scattered, Relaxed: r.Header[HeaderClosingRead] != nil,
		Promise: r.Promise})
	if err == nil {
		return Verdict{Outcome: Served, Size: int64(t.Size), Mover: m}
	}
	return refused(err)
}

// refused is the verdict on what a Server refuses.
func refused(err error) Verdict {
	var no *Refusal
	if !errors.As(err, &no) {
		no = &Refusal{Reason: "server", Err: err}
	}
	v := decline(no.Reason, no)
	if no.Denied {
		v.Outcome = Denied
	}
	return v
}

func decline(reason string, err error) Verdict {
	return Verdict{Outcome: Declined, Reason: reason, Err: err}
}

func one(tokens []string) (Token, error) {
	if len(tokens) != 1 {
		return Token{}, fmt.Errorf("given %d times, expected once", len(tokens))
	}
	return ParseToken(tokens[0])
}
