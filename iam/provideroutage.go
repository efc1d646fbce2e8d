package iam

import (
	"context"
	"maps"
	"time"

	"objstore/iam/oidc"
)

const providerRetryInterval = time.Minute

// ProviderOutages returns the providers whose keys this node failed to fetch the last time, by name.
// It keeps trusting the keys that it has, so a key that the provider has withdrawn would go unnoticed.
func (a *Authority) ProviderOutages() map[string]oidc.Outage {
	outages := map[string]oidc.Outage{}
	for name, verifier := range a.verifiersInUse() {
		if outage := verifier.Outage(); outage != nil {
			outages[name] = *outage
		}
	}
	return outages
}

// RetryProviders fetches those providers' keys again until ctx ends. An outage then ends in the
// status even if no token arrives.
func (a *Authority) RetryProviders(ctx context.Context) {
	ticker := time.NewTicker(providerRetryInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			a.retryProviders(ctx)
		}
	}
}

func (a *Authority) retryProviders(ctx context.Context) {
	for _, verifier := range a.verifiersInUse() {
		if ctx.Err() == nil && verifier.Outage() != nil {
			_ = verifier.Check(ctx) // Outage reports the result
		}
	}
}

// verifiersInUse leaves out the verifiers of providers that have been changed or removed.
func (a *Authority) verifiersInUse() map[string]*oidc.Verifier {
	a.verifiers.mu.Lock()
	known := maps.Clone(a.verifiers.mu.byProvider)
	a.verifiers.mu.Unlock()
	v, inUse := a.cfg.Source.View(), map[string]*oidc.Verifier{}
	for key, verifier := range known {
		if p := v.Providers[key]; p != nil && configOf(p) == verifier.Config() {
			inUse[p.Name] = verifier
		}
	}
	return inUse
}
