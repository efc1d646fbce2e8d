package e2e

import (
	"context"
	"sync"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/test/testcluster"
)

// blockBothWays applies a cut to all that a machine sends to the others, and receives from them.
func (c *lan) blockBothWays(m *machine, cut testcluster.Cut) {
	c.tb.Helper()
	for _, other := range c.all {
		if other != m {
			c.block(other, m, cut)
			c.block(m, other, cut)
		}
	}
}

// losePackets drops a share of a machine's packets in each direction, until heal.
func (c *lan) losePackets(m *machine, percent int) {
	c.tb.Helper()
	c.blockBothWays(m, testcluster.Cut{Percent: percent})
}

// loseLargePackets acts like a switch port whose MTU is below the machines' 1,500 bytes, until heal.
func (c *lan) loseLargePackets(m *machine) {
	c.tb.Helper()
	for _, each := range c.all {
		c.must(each.port.DisableOffload())
	}
	c.blockBothWays(m, testcluster.Cut{LargerThan: 1480})
}

// slowDrive freezes an ext4 drive for a second at a time, until stop is called or the test ends.
func (c *lan) slowDrive(dir string) (stop func()) {
	return c.stutter(func(halted bool) error { return setFrozen(dir, halted) })
}

// stutter halts something for a second at a time, with gaps of 30 ms. After stop, it is not halted.
func (c *lan) stutter(set func(halted bool) error) (stop func()) {
	ctx, cancel := context.WithCancel(c.tb.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for retry.Pause(ctx, 30*time.Millisecond) {
			err := set(true)
			if err == nil {
				retry.Pause(ctx, time.Second)
				err = set(false)
			}
			if err != nil {
				c.tb.Error(err)
				return
			}
		}
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	c.tb.Cleanup(stop)
	return stop
}
