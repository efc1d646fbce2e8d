package firststart

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"objstore/cluster/pki"
	"objstore/internal/base/dnscache"
	"objstore/internal/base/retry"
	"objstore/internal/format"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

const (
	attemptTimeout = 30 * time.Second
	maxBackoff     = 10 * time.Second
)

// refusedError is a final answer to a join request.
type refusedError struct {
	error
	byMember bool // the cluster refused it; otherwise something else answers at the address
}

func (e *refusedError) Unwrap() error { return e.error }

// ask sends the request until the member admits or refuses it, or ctx ends.
func ask(ctx context.Context, cfg Config, token pki.Token, req pki.JoinRequest) (*pki.JoinReply, error) {
	var wait time.Duration
	for {
		var raw []byte
		err := checkMember(ctx, cfg, token)
		if err == nil {
			raw, err = call(ctx, cfg, token, req)
		} else if !dnscache.Unresolved(err) {
			return nil, err
		}
		switch {
		case err == nil:
			return pki.DecodeJoinReply(raw, token, len(req.Drives))
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case isOtherService(err):
			return nil, &refusedError{error: fmt.Errorf("--join: %s answers with another protocol; use the member's internode port (9002 unless it has --internode)", cfg.Member)}
		case retry.Transient(err) && isOtherCluster(err):
			return nil, &refusedError{error: explain(cfg.Member, err)}
		case isRefusal(err):
			return nil, &refusedError{error: explain(cfg.Member, err), byMember: true}
		case !retry.Transient(err):
			return nil, explain(cfg.Member, err) // the node may have been added, so the request stays saved
		}
		advice := "if that member is down, start it, or give --join the address of another"
		if dnscache.Unresolved(err) {
			advice = "check the host name, and the name servers in /etc/resolv.conf"
		}
		cfg.Log.Warn("join failed; retrying until it succeeds: "+advice, "member", cfg.Member, "error", err)
		wait = retry.Next(wait, time.Second, maxBackoff)
		if !retry.Pause(ctx, retry.Jitter(wait)) {
			return nil, context.Cause(ctx)
		}
	}
}

// call makes one attempt.
func call(ctx context.Context, cfg Config, token pki.Token, req pki.JoinRequest) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	req.Levels = pki.JoinLevels{Oldest: format.Oldest, Newest: format.Newest}
	body, err := req.Encode()
	if err != nil {
		return nil, err
	}
	return wire.CallOnce(ctx, cfg.Names, cfg.Member, pki.JoinConfig(token), pki.ProtoJoin, wire.MethodJoin, body)
}

// explain adds the fix to the refusals whose text is part of the replicated state and cannot say it.
func explain(member string, err error) error {
	cause := oerr.StripOps(oerr.Message(err))
	if oerr.Is(err, oerr.Exists) {
		cause += "; each node needs its own --name and --internode address"
	} else if oerr.Is(err, oerr.PermissionDenied) && strings.Contains(cause, "join token") {
		cause += "; each node needs its own token from objstore cluster token"
	} else if oerr.Is(err, oerr.NotImplemented) && strings.Contains(cause, "one-node cluster") {
		cause += "; first run objstore admin upgrade finalize"
	}
	return oerr.Errorf("node.join", oerr.KindOf(err), "join %s: %s", member, cause)
}

func isRefusal(err error) bool {
	switch oerr.KindOf(err) {
	case oerr.PermissionDenied, oerr.Exists, oerr.InvalidArgument, oerr.NotImplemented:
		return true
	default:
		return false
	}
}

// isOtherService reports whether the server does not speak the internode protocol.
func isOtherService(err error) bool {
	var notTLS tls.RecordHeaderError
	var alert *net.OpError // crypto/tls does not export the type of a received alert
	return errors.As(err, &notTLS) || (errors.As(err, &alert) && alert.Err.Error() == "tls: no application protocol")
}

// isOtherCluster reports whether the handshake failed because the server's certificate is not from the token's CA.
func isOtherCluster(err error) bool {
	for e := (*oerr.Error)(nil); errors.As(err, &e); err = e.Err {
		if e.Kind == oerr.PermissionDenied {
			return true
		}
	}
	return false
}
