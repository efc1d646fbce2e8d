package admin

import (
	"context"
	"net/url"
	"time"
)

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
