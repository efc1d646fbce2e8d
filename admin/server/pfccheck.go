package server

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"

	"objstore/internal/fabric"
	"objstore/internal/oerr"
)

// FabricChecker takes part in pfc-check.
type FabricChecker interface {
	// Check puts a question of pfc-check to a node of the cluster. It returns within seconds.
	Check(ctx context.Context, node uint32, q fabric.Question) (fabric.Answer, error)
}

// maxQuestion bounds the body of a question of pfc-check, in bytes: it travels in the query, below the limit of a head.
const maxQuestion = 16 << 10

// pfcCheck passes a question of pfc-check on to the node that it is for.
func (a *api) pfcCheck(ctx context.Context, r *http.Request) (any, error) {
	const op = "admin.pfc-check"
	q := r.URL.Query()
	node, err := strconv.ParseUint(q.Get("node"), 10, 32)
	if err != nil || node == 0 {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "node: invalid value %q; use the number of a node", q.Get("node"))
	}
	number, err := strconv.ParseUint(q.Get("number"), 10, 64)
	if err != nil {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "number: invalid value %q; use a number", q.Get("number"))
	}
	body := q.Get("body")
	if len(body) > maxQuestion || body != "" && !json.Valid([]byte(body)) {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "body: received %d bytes; send valid JSON of at most %d bytes", len(body), maxQuestion)
	}
	return a.node.Check(ctx, uint32(node), fabric.Question{Session: q.Get("session"), Number: number, Op: q.Get("op"), Body: json.RawMessage(body)})
}
