package s3rdma

import (
	"bytes"
	"errors"
	"net/netip"
	"testing"

	"objstore/client"
	"objstore/internal/test/testrand"
)

// The host's second port has another MTU than the node's, which RC negotiates and DC cannot.
func TestGoClientMovesOneObjectOverTheRailsThatWork(t *testing.T) {
	c := start(t, 1)
	c.bucket(c.client(0, nil), "bucket")
	body := random(testrand.Stream(t), 16<<20+12345)
	allRails := func(transport client.Transport) *client.Client {
		return c.client(0, func(cfg *client.Config) {
			cfg.Device = ""
			cfg.Address = netip.Addr{}
			cfg.Transport = transport
		})
	}
	roundTrip := func(cl *client.Client) []client.RailStatus {
		t.Helper()
		b := c.registered(cl.Register(bytes.Clone(body)))
		put, err := cl.Upload(t.Context(), "bucket", "key", b, len(body))
		c.check(servedAsAsked(cl, put, err))
		clear(b.Bytes())
		got, err := cl.Download(t.Context(), "bucket", "key", client.Version{}, b)
		c.check(servedAsAsked(cl, got, err))
		if got.ETag != put.ETag || !bytes.Equal(b.Bytes()[:got.Bytes], body) {
			t.Fatalf("stored %+v, and read other bytes: %+v", put, got)
		}
		return cl.Rails()
	}
	// A rail joins when its probe has ended, which may be after the first transfers.
	cl := allRails(client.TransportDC)
	c.poll("DC to avoid the second rail", func() error {
		if r := roundTrip(cl); r[1].Bytes > 0 || !r[1].Avoided {
			return errorf("%+v", r)
		}
		return nil
	})
	cl = allRails(client.TransportRC)
	c.poll("RC to use both rails", func() error {
		if r := roundTrip(cl); r[0].Bytes == 0 || r[1].Bytes == 0 {
			return errorf("%+v", r)
		}
		return nil
	})
	c.faults("blackhole any 0 -1 mlx5_1")
	c.poll("the silent rail to be avoided", func() error {
		if !roundTrip(cl)[1].Avoided {
			return errors.New("it is in use")
		}
		return nil
	})
	c.faults()
	small := c.buffer(cl, 4096)
	c.poll("the rail to be used again", func() error {
		res, err := cl.Get(t.Context(), "bucket", "key", small, 0, 4096)
		c.check(servedAsAsked(cl, res, err))
		if cl.Rails()[1].Avoided {
			return errors.New("it is avoided")
		}
		return nil
	})
}
