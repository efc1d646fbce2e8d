package forwarded

import (
	"context"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// maxClaimedAddresses bounds the decisions that one request can ask for.
const maxClaimedAddresses = 8

// Claim is what a peer that is not trusted says about the senders before it.
//
// A policy that allows the office's network also allows a proxy in that network, and so all of the
// proxy's clients. Refusing unlisted proxies would stop every insider, and believing them would let
// any client choose its address. So a policy must allow both the peer and every sender that it names.
//
// Invariant: a request with a claim has no right that it would lack without it.
type Claim struct {
	// Addresses are those of the earlier senders, without repetitions. The zero address stands for
	// entries that are no address, or are beyond maxClaimedAddresses.
	Addresses []netip.Addr
	// Plain says that an earlier sender may not have used HTTPS.
	Plain bool
}

// ClaimOf returns the claim of the request that ctx belongs to, or nil if there is none.
func ClaimOf(ctx context.Context) *Claim {
	if c, ok := ctx.Value(clientKey{}).(*Client); ok {
		return c.claim
	}
	return nil
}

// readClaim reads what is left of the headers after the entries of this many trusted proxies.
func readClaim(h http.Header, trustedHops int) *Claim {
	var claim Claim
	for entry := range backward(h[headerFor]) {
		trustedHops--
		if trustedHops >= 0 {
			continue
		}
		remote, ok := parseAddress(entry)
		if !ok || trustedHops < -maxClaimedAddresses {
			claim.Addresses = append(claim.Addresses, netip.Addr{})
			break
		}
		if !slices.Contains(claim.Addresses, remote.Addr()) {
			claim.Addresses = append(claim.Addresses, remote.Addr())
		}
	}
	for entry := range backward(h[headerProto]) {
		claim.Plain = claim.Plain || !strings.EqualFold(entry, "https")
	}
	if len(claim.Addresses) == 0 && !claim.Plain {
		return nil
	}
	return &claim
}
