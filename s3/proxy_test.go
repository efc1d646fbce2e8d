package s3

import (
	"context"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"objstore/internal/base/fair"
	"objstore/internal/edge/forwarded"
	"objstore/s3/rdma"
)

// transferSpy declines every transfer, and tells what it was asked.
type transferSpy struct {
	noDevice
	asked chan spiedTransfer
}

type spiedTransfer struct {
	rdma.Transfer
	share string // whose share of the buffers it would use
}

func (s transferSpy) Accept(ctx context.Context, t *rdma.Transfer) (rdma.Mover, error) {
	s.asked <- spiedTransfer{*t, fair.Of(ctx)}
	return nil, &rdma.Refusal{Reason: rdma.ReasonNoDevice}
}

// The token names memory at 10.0.0.2. The RDMA server would allow that for a requester at that address.
func TestAForwardedAddressNeverBecomesTheRequesterOfRDMA(t *testing.T) {
	spy := transferSpy{asked: make(chan spiedTransfer, 1)}
	ts, _ := startRDMA(t, rdma.Config{}, spy)
	ts.Close()
	ts.Server = httptest.NewServer(forwarded.New([]netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}).Handler(ts.Config.Handler))
	t.Cleanup(ts.Close)
	for host, headers := range map[string][]string{"10.0.0.2": {"X-Forwarded-For", "10.0.0.2"}, "127.0.0.1": nil} {
		ts.rdmaDo(t, "PUT", "/bucket/key", append(headers, "X-Amz-Rdma-Token", rdmaToken)...)
		select {
		case got := <-spy.asked:
			if !strings.HasPrefix(got.Remote, "127.0.0.1:") || !got.Proxied || got.share != fair.Name(fair.User(got.share), host) {
				t.Errorf("%q: the requester is %s, proxied %t, with the share %q", headers, got.Remote, got.Proxied, got.share)
			}
		default:
			t.Fatal("the RDMA server was not asked")
		}
	}
}
