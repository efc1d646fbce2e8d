package rc

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"objstore/shard/adapter"
	"objstore/shard/internal/clientport"
	"objstore/shard/internal/rdmadev"
	"objstore/shard/internal/staged"
)

// What is used of a device. Tests put adapters in memory there.
type (
	device = adapter.Device
	domain = adapter.Domain
	region = adapter.Region
	queue  = adapter.Queue
	pair   = adapter.Pair
	opener = adapter.Opener
)

// opened is a port's open device with its connections. The staging memory is registered once the port has been up.
type opened struct {
	*rdmadev.Device
	f    *Fabric
	port *clientport.Port[*opened]
	mr   region

	buffers staged.Buffers // Config.Buffers; zero: every transfer is staged
	batches atomic.Int64   // posted and not complete

	mu struct {
		sync.Mutex
		conns map[*Conn]struct{}
	}
}

func (f *Fabric) newDevice(port *clientport.Port[*opened], base *rdmadev.Device) *opened {
	o := &opened{Device: base, f: f, port: port}
	o.mu.conns = map[*Conn]struct{}{}
	return o
}

// Pin implements clientport.Device.
func (o *opened) Pin() (err error) {
	if o.mr == nil {
		mem := o.f.staging.Memory()
		if o.mr, err = o.Register(mem, 0, mem.Len(), clientport.LocalAccess); err == nil {
			o.registerBuffers()
		}
	}
	return err
}

// Start implements clientport.Device. Queue pairs are made when clients connect.
func (o *opened) Start(bool) error { return nil }

// PortChecked implements clientport.Device. It ends the connections that no longer fit the port.
func (o *opened) PortChecked(_, now clientport.State, down error) {
	for _, c := range o.conns() {
		if down != nil {
			c.Retire(clientport.DownBecause(errPortDown))
		} else if !c.fits(now) {
			c.Retire(errMoved)
		}
	}
}

// SelfTest implements clientport.Device.
func (o *opened) SelfTest(ctx context.Context) error { return o.f.selfTest(ctx, o) }

// Stop implements clientport.Device.
func (o *opened) Stop(why error) {
	for _, c := range o.conns() {
		c.Retire(clientport.DownBecause(why))
	}
}

func (o *opened) conns() []*Conn {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Collect(maps.Keys(o.mu.conns))
}

// add puts a connection into service, unless the port has changed while it was made. A later change is published before
// PortChecked or Stop takes the lock, so they find the connection.
func (o *opened) add(c *Conn) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := o.port.Status()
	if c.isSelfTest() {
		now.State, now.Err = o.port.Link()
	}
	if now.Err != nil || !c.fits(now.State) {
		return false
	}
	o.mu.conns[c] = struct{}{}
	c.count.open.Add(1)
	return true
}

func (o *opened) remove(c *Conn) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.mu.conns, c)
	c.count.open.Add(-1)
}
