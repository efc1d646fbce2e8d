package admin

import (
	"context"
	"strconv"

	"objstore/internal/edge/sigv4"
	"objstore/internal/fabric"
)

// Check puts a question of pfc-check to a node (fabric.Service), through whichever node answers.
func (c *Client) Check(ctx context.Context, node uint32, q fabric.Question) (fabric.Answer, error) {
	query := "body=" + sigv4.EscapeQuery(string(q.Body)) + "&node=" + strconv.FormatUint(uint64(node), 10) + "&number=" + strconv.FormatUint(q.Number, 10) +
		"&op=" + sigv4.EscapeQuery(q.Op) + "&session=" + sigv4.EscapeQuery(q.Session) // names in order: they are signed so
	var v fabric.Answer
	return v, c.call(ctx, "POST", "/v1/pfc-check", query, &v)
}
