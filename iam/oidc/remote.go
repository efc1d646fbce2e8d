package oidc

import (
	"context"
	"fmt"
	"time"

	"github.com/go-jose/go-jose/v4"
)

const keysMaxAge = 5 * time.Minute // so that a key which the provider withdraws stops working

// remoteKeys caches a provider's key set. A token that no key verifies may have a new key, but
// anyone can send one, and go-oidc's cache would fetch the set for each.
type remoteKeys struct{ *cache[keySet] }

// newRemoteKeys discovers the key set's URL if keysURL is empty.
func newRemoteKeys(f *fetcher, keysURL string, now func() time.Time) *remoteKeys {
	return &remoteKeys{newCache(now, func(ctx context.Context) (keySet, error) {
		location := keysURL
		if location == "" {
			found, err := f.discover(ctx)
			if err != nil {
				return keySet{}, err
			}
			location = found.KeysURL
		}
		if err := checkURL(location); err != nil {
			return keySet{}, err
		}
		document, err := f.get(ctx, location)
		if err != nil {
			return keySet{}, err
		}
		return parseKeySet(document)
	})}
}

func (r *remoteKeys) verify(ctx context.Context, signed *jose.JSONWebSignature) ([]byte, error) {
	state := r.last.Load()
	payload, err := state.value.verify(signed)
	recent := r.now().Sub(state.at) < keysMaxAge
	// While the provider is down, only the request that tries it again waits for it.
	if err == nil && recent && (state.err == nil || len(r.fetching) > 0) {
		return payload, nil
	}
	next := r.refresh(ctx)
	if next != state {
		payload, err = next.value.verify(signed)
	}
	if err != nil && next.err != nil { // the provider may have a new key
		return nil, unreachable(next.err)
	}
	return payload, err
}

func unreachable(cause error) error {
	if cause == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrUnreachable, cause)
}

// Outage describes a provider whose keys could not be fetched.
type Outage struct {
	Cause string `json:"cause"`
	// KeysFrom is when the keys that are still trusted were fetched. It is zero if there are none.
	KeysFrom time.Time `json:"keys_from,omitzero"`
}

// Outage returns nil unless the last fetch of the keys failed. It sends no request.
func (v *Verifier) Outage() *Outage {
	if v.remote == nil {
		return nil
	}
	state := v.remote.last.Load()
	if state.err == nil {
		return nil
	}
	outage := &Outage{Cause: fmt.Sprintf("%.400s", state.err)}
	if len(state.value.keys) > 0 {
		outage.KeysFrom = state.valueAt
	}
	return outage
}
