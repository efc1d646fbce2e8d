package policy

import (
	"net/netip"
	"slices"
)

// Public reports whether a bucket policy grants anything to everyone, by the rules of S3's public access block. An Allow
// for "*" is public unless a condition limits it to fixed callers or networks. Deny statements are not considered.
func (p *Policy) Public() bool {
	return p.kind == Bucket && slices.ContainsFunc(p.statements, func(s statement) bool {
		onlyRDMA := len(s.actionNames) == 1 && s.namesAction(ActionUseRDMA) // it gives access to nothing
		return s.effect == Allow && s.principals.everyone && !onlyRDMA && !slices.ContainsFunc(s.conditions, limitsCallers)
	})
}

// limitsCallers reports whether only a fixed set of callers can satisfy c.
func limitsCallers(c condition) bool {
	if c.negated || c.ifExists || c.set == forAllValues { // each holds for a missing key
		return false
	}
	for _, o := range c.operands {
		switch {
		case c.key == KeySourceIP && c.family == ipAddress && narrow(o.network):
		case (c.key == KeyUserID || c.key == KeyPrincipalARN) && fixedCaller(o.patterns):
		default:
			return false
		}
	}
	return true
}

// narrow reports whether a network is small enough not to count as public: /8 for IPv4 and /32 for IPv6, or private.
func narrow(network netip.Prefix) bool {
	if network.Addr().Is4() {
		return network.Bits() >= 8
	}
	return network.Bits() >= 32 || (network.Addr().IsPrivate() && network.Bits() >= 7)
}

// fixedCaller reports whether an operand names one caller who is not anonymous.
func fixedCaller(patterns []pattern) bool {
	return len(patterns) > 0 && !slices.ContainsFunc(patterns, func(p pattern) bool {
		anonymous, err := equalFoldIn(&evaluation{steps: maxSteps}, p, AnonymousID)
		return anonymous || err != nil || !p.fixed()
	})
}
