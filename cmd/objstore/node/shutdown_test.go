package node

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"objstore/internal/config"
)

func TestAShutdownTimeoutNamesTheComponentAndEndsWithTheCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{cfg: Config{Settings: config.Default()}, stop: func() {}}
		stuck := make(chan struct{})
		defer close(stuck)
		for _, name := range []string{"drives", "metadata", "gossip"} {
			stop := func() error {
				if name == "metadata" {
					<-stuck
				}
				return nil
			}
			if err := n.step(t.Context(), name, func(context.Context) error { n.closing(stop); return nil }); err != nil {
				t.Fatal(err)
			}
		}
		const want = "shutdown timed out after 8s waiting for the metadata component\ndrive 2 failed"
		if err := n.finish(errors.New("drive 2 failed")); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	})
}
