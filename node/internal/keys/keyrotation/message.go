package keyrotation

import (
	"encoding/json"

	"objstore/internal/oerr"
)

const maxMessageBytes = 4 << 10

// request asks a member to catch up with group 0, save its keys, and report them.
type request struct {
	Index uint64 `json:"index"` // of the coordinator's view
	Offer *offer `json:"offer,omitempty"`
	// Reconnect says that every member uses the new certificates, so new connections have them at both ends.
	Reconnect bool `json:"reconnect,omitempty"`
}

// offer holds the secrets of the generation that group 0 is waiting for.
type offer struct {
	Generation    uint32 `json:"generation"`
	SealKey       []byte `json:"seal_key"`
	GossipKey     []byte `json:"gossip_key"`
	AllowUnsealed bool   `json:"allow_unsealed,omitempty"`
}

// report describes the keyring that a member has saved.
type report struct {
	Current     uint32 `json:"current"`
	Next        uint32 `json:"next,omitempty"`
	HasPrevious bool   `json:"has_previous,omitempty"`
	Sealed      bool   `json:"sealed,omitempty"`
	Retiring    int    `json:"retiring,omitempty"` // connections from before Reconnect that are still open
}

func decode[T request | report](data []byte) (v T, err error) {
	const op = "keyrotation.decode"
	if len(data) > maxMessageBytes {
		return v, oerr.Errorf(op, oerr.InvalidArgument, "message of %d bytes, at most %d are allowed", len(data), maxMessageBytes)
	}
	if err := json.Unmarshal(data, &v); err != nil {
		return v, oerr.E(op, oerr.InvalidArgument, err)
	}
	return v, nil
}
