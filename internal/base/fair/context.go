package fair

import (
	"context"
	"strings"
)

type (
	callerKey struct{}
	claimKey  struct{}
)

// Context names the caller whose shares a request takes. A request can embed it, and set Caller
// after authentication, before it shares the context with another goroutine.
type Context struct {
	context.Context
	Caller string
	Host   string // if set, the caller's requests from this address get only a part of its shares
}

// Value implements context.Context.
func (c *Context) Value(key any) any {
	if key == (callerKey{}) {
		return c
	}
	return c.Context.Value(key)
}

// Caller returns the caller of the nearest Context, or "".
func Caller(ctx context.Context) string {
	if c, ok := ctx.Value(callerKey{}).(*Context); ok {
		return c.Caller
	}
	return ""
}

// Of returns the name under which a request takes from a Pool: that of the nearest Context, or "".
func Of(ctx context.Context) string {
	if c, ok := ctx.Value(callerKey{}).(*Context); ok {
		return Name(c.Caller, c.Host)
	}
	return ""
}

// hostMark encloses the host at the start of a caller's name. No user's name begins with it.
const hostMark = "\x00"

// Name names one host of a user as a caller. Without a host it is the user.
func Name(user, host string) string {
	if host == "" {
		return user
	}
	return hostMark + host + hostMark + user
}

// User returns the user of a caller that Name has named.
func User(caller string) string {
	if rest, isHost := strings.CutPrefix(caller, hostMark); isHost {
		_, caller, _ = strings.Cut(rest, hostMark)
	}
	return caller
}

// OnClaim returns the context of a connection, which exists before its caller is known.
// ClaimConnection calls claim, possibly from several goroutines.
func OnClaim(ctx context.Context, claim func(caller string) bool) context.Context {
	return context.WithValue(ctx, claimKey{}, claim)
}

// ClaimConnection counts the request's connection, if it has one, towards a verified caller. It
// reports false if that caller already has its share of connections. It may be called again.
func ClaimConnection(ctx context.Context, caller string) bool {
	claim, ok := ctx.Value(claimKey{}).(func(string) bool)
	return !ok || claim(caller)
}
