package target

import (
	"context"
	"errors"
	"net/http/httptrace"
	"sync/atomic"
)

var errLookupTimeout = errors.New("the DNS lookup of its host name got no answer in time: check the name servers in the node's /etc/resolv.conf")

// checkNamingDNS runs a check. If that gives up during a DNS lookup, net/http reports only a
// timeout, which would look like a firewall's doing. The error then names the lookup instead.
func checkNamingDNS(ctx context.Context, check Check, e Endpoint) error {
	var lookups atomic.Int32
	err := check(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		DNSStart: func(httptrace.DNSStartInfo) { lookups.Add(1) },
		DNSDone:  func(httptrace.DNSDoneInfo) { lookups.Add(-1) },
	}), e)
	if err != nil && lookups.Load() > 0 {
		return errLookupTimeout
	}
	return err
}
