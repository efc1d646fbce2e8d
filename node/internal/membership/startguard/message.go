package startguard

import (
	"encoding/json"

	"objstore/cluster"
	"objstore/internal/base/claim"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// op says what a request asks for. An unknown one is answered like opProbe.
type op string

const (
	opProbe  op = "probe"  // which process answers here?
	opWatch  op = "watch"  // is the caller, which acts as its node, still accepted?
	opSurvey op = "survey" // what does the called node know of the caller's node, and does its last process still run?
	opClaim  op = "claim"  // accept the caller durably, and disconnect its predecessor
)

// request is the request of wire.MethodStart. The caller's number comes from its certificate. Unknown fields are ignored.
type request struct {
	Op    op          `json:"op"`
	Start claim.Start `json:"start"`
}

// reply is the reply of wire.MethodStart.
type reply struct {
	Self   claim.Start `json:"self"`
	Active bool        `json:"active,omitempty"` // Self holds or is making a claim
	Known  claim.Start `json:"known,omitzero"`   // the start of the caller's node that the called node accepts
	// Returned is a superseded process of the caller's node that has called since Known started.
	Returned ident.ID `json:"returned,omitzero"`

	// The rest answers opSurvey.
	Running   bool                  `json:"running,omitempty"`  // a process other than the caller answers at Known's address
	Index     uint64                `json:"index,omitempty"`    // of the map that Partners comes from
	Partners  []ident.Node          `json:"partners,omitempty"` // the nodes that must accept the caller's claim
	Addresses map[ident.Node]string `json:"addresses,omitempty"`
}

func decodeRequest(data []byte) (request, error) {
	var r request
	err := json.Unmarshal(data, &r)
	if err == nil {
		err = r.Start.Validate()
	}
	if err != nil {
		return request{}, oerr.E("startguard.request", oerr.InvalidArgument, err)
	}
	return r, nil
}

func decodeReply(data []byte) (reply, error) {
	const op = "startguard.reply"
	var r reply
	err := json.Unmarshal(data, &r)
	if err == nil {
		err = r.Self.Validate()
	}
	if err != nil {
		return reply{}, oerr.E(op, oerr.InvalidArgument, err)
	}
	if max(len(r.Addresses), len(r.Partners)) > cluster.MaxNodes {
		return reply{}, oerr.Errorf(op, oerr.InvalidArgument, "%d addresses and %d partners, expected at most %d", len(r.Addresses), len(r.Partners), cluster.MaxNodes)
	}
	return r, nil
}
