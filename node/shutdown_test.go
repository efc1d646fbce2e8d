package node

import (
	"errors"
	"testing"
	"testing/synctest"

	"objstore/internal/config"
)

func TestAShutdownTimeoutNamesTheComponentAndEndsWithTheCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &process{cfg: Config{Settings: config.Default()}, cancel: func() {}}
		stuck := make(chan struct{})
		defer close(stuck)
		for _, name := range []string{"drives", "metadata", "gossip"} {
			stop := func() error {
				if name == "metadata" {
					<-stuck
				}
				return nil
			}
			if _, err := step(p, name, func() (int, error) {
				p.onClose(stop)
				return 0, nil
			}); err != nil {
				t.Fatal(err)
			}
		}
		const want = "shutdown timed out after 8s waiting for the metadata component\ndrive 2 failed"
		if err := p.finish(errors.New("drive 2 failed")); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	})
}
