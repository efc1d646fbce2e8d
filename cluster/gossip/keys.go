package gossip

import (
	"bytes"
	"errors"
	"slices"

	"objstore/internal/oerr"
)

// SetKeys replaces Config.Keys. A key that stays is accepted throughout. Calls must not overlap.
func (g *Gossip) SetKeys(keys [][]byte) error {
	const op = "gossip.set_keys"
	if len(keys) == 0 {
		return oerr.Errorf(op, oerr.InvalidArgument, "no key: gossip is always encrypted")
	}
	err := errors.Join(g.ring.AddKey(keys[0]), g.ring.UseKey(keys[0]))
	// Last first: memberlist closes the gap in place, while its listeners may be reading the list.
	for _, old := range slices.Backward(slices.Clone(g.ring.GetKeys())) {
		if !slices.ContainsFunc(keys, func(key []byte) bool { return bytes.Equal(key, old) }) {
			err = errors.Join(err, g.ring.RemoveKey(old))
		}
	}
	for _, key := range keys[1:] {
		err = errors.Join(err, g.ring.AddKey(key))
	}
	if err != nil {
		return oerr.E(op, oerr.InvalidArgument, err)
	}
	return nil
}
