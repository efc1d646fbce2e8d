package admin

import (
	"context"
	"net/url"
	"time"

	"objstore/internal/oerr"
)

// NodeAbandoner is an optional extension of Node.
type NodeAbandoner interface {
	// AbandonNode is Node.Token for the replacement of a node that objects still need. Those objects
	// are lost when the token is used.
	AbandonNode(ctx context.Context, ttl time.Duration, name string) (Token, error)
}

func (a *api) abandonNode(ctx context.Context, ttl time.Duration, name string) (Token, error) {
	abandoner, ok := a.node.(NodeAbandoner)
	switch {
	case name == "":
		return Token{}, oerr.Errorf("admin.token", oerr.InvalidArgument, "abandon-shards needs replaces, the name of the lost node")
	case !ok:
		return Token{}, oerr.Errorf("admin.token", oerr.NotImplemented, "this node cannot abandon shards")
	}
	return abandoner.AbandonNode(ctx, ttl, name)
}

// AbandonNode returns a token that replaces a lost node even if objects need its shards. Those
// objects are lost when the token is used. A ttl of 0 is the server's default.
func (c *Client) AbandonNode(ctx context.Context, ttl time.Duration, name string) (Token, error) {
	q := url.Values{"abandon-shards": {"true"}, "replaces": {name}}
	if ttl > 0 {
		q.Set("ttl", ttl.String())
	}
	var v Token
	return v, c.call(ctx, "POST", "/v1/token", signedQuery(q), &v)
}
