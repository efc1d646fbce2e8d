package shardtest

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"

	"objstore/internal/ident"
	"objstore/shard"
)

// Memory is a shard.Mover between nodes of one process: a descriptor is a number, a pull is a copy. It keeps the rules
// that real devices cannot: what was withdrawn and is pulled all the same is a violation. Zero faults is the default.
type Memory struct {
	mu struct {
		sync.Mutex
		next       uint64
		open       map[uint64]*memOffer
		ended      map[uint64]string // how an offer ended
		pulling    map[uint64]int
		offered    int
		moved      int64 // bytes
		abandoned  int
		violations []string
		fault      MoveFault
	}
}

// MoveFault decides what happens to an offer (number 0, before there is one) or to a pull that has copied: nil
// lets it pass, an error fails it. It may change the bytes that arrived, and block until ctx ends.
type MoveFault func(ctx context.Context, pull bool, number uint64, arrived []byte) error

// NewMemory returns a mover without offers.
func NewMemory() *Memory {
	m := &Memory{}
	m.mu.open, m.mu.ended, m.mu.pulling = map[uint64]*memOffer{}, map[uint64]string{}, map[uint64]int{}
	return m
}

type memOffer struct {
	m      *Memory
	number uint64
	to     ident.Node
	buf    *shard.Buf
	data   []byte
	late   bool // abandoned while it was pulled: the last pull gives the memory back, as a device's end would
}

// SetFault installs the function that every offer and pull goes through; nil removes it.
func (m *Memory) SetFault(f MoveFault) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.fault = f
}

// Moved returns the bytes that were pulled, the offers made and those that were abandoned.
func (m *Memory) Moved() (bytes int64, offers, abandoned int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.moved, m.mu.offered, m.mu.abandoned
}

// Open returns the number of offers that have not ended.
func (m *Memory) Open() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.mu.open)
}

// Violations tells of pulls from memory that was not offered any more, and of offers that ended while pulled from.
func (m *Memory) Violations() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.violations
}

// Usable implements shard.Mover: it always is.
func (m *Memory) Usable(ident.Node) error { return nil }

// Offer implements shard.Mover.
func (m *Memory) Offer(ctx context.Context, node ident.Node, buf *shard.Buf, data []byte) (shard.Offer, error) {
	m.mu.Lock()
	fault := m.mu.fault
	m.mu.Unlock()
	if fault != nil {
		if err := fault(ctx, false, 0, nil); err != nil {
			return nil, err
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.next++
	m.mu.offered++
	o := &memOffer{m: m, number: m.mu.next, to: node, buf: buf, data: data}
	buf.Retain()
	m.mu.open[o.number] = o
	return o, nil
}

// Pull implements shard.Mover.
func (m *Memory) Pull(ctx context.Context, _ ident.Node, descriptor, dst []byte) error {
	const op = "shardtest.pull"
	if len(descriptor) != 8 {
		return shard.Unmoved(op, shard.ReasonDescriptor, "%d bytes", len(descriptor))
	}
	n := binary.LittleEndian.Uint64(descriptor)
	m.mu.Lock()
	o, fault := m.mu.open[n], m.mu.fault
	if o == nil {
		defer m.mu.Unlock()
		if m.mu.ended[n] == "abandoned" { // of which the other side cannot know yet; its connection is gone
			return shard.Unmoved(op, shard.ReasonGeneration, "offer %d was abandoned", n)
		}
		m.mu.violations = append(m.mu.violations, fmt.Sprintf("offer %d was pulled after it was %s", n, m.mu.ended[n]))
		return shard.Unmoved(op, shard.ReasonAccess, "no offer %d", n)
	}
	m.mu.pulling[n]++
	m.mu.Unlock()
	var err error
	switch {
	case len(dst) != len(o.data):
		err = shard.Unmoved(op, shard.ReasonDescriptor, "%d bytes offered, %d wanted", len(o.data), len(dst))
	case ctx.Err() != nil:
		err = shard.Unmoved(op, shard.ReasonEnded, "%w", ctx.Err())
	default:
		copy(dst, o.data)
	}
	if err == nil && fault != nil {
		err = fault(ctx, true, n, dst)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.pulling[n]--; m.mu.pulling[n] == 0 && o.late {
		defer o.buf.Release()
	}
	if err == nil {
		m.mu.moved += int64(len(dst))
	}
	return err
}

// PullBatch implements shard.Mover. It leaves every offer to Pull.
func (*Memory) PullBatch(context.Context, ident.Node, []shard.Pull) (bool, error) { return false, nil }

// Descriptor implements shard.Offer.
func (o *memOffer) Descriptor() []byte { return binary.LittleEndian.AppendUint64(nil, o.number) }

// Withdraw implements shard.Offer.
func (o *memOffer) Withdraw() { o.end("withdrawn") }

// Abandon implements shard.Offer: nothing of this double can read the memory later.
func (o *memOffer) Abandon() { o.end("abandoned") }

func (o *memOffer) end(how string) {
	m := o.m
	m.mu.Lock()
	switch {
	case m.mu.open[o.number] == nil:
		m.mu.violations = append(m.mu.violations, fmt.Sprintf("offer %d was %s after it was %s", o.number, how, m.mu.ended[o.number]))
	case how == "withdrawn" && m.mu.pulling[o.number] > 0:
		m.mu.violations = append(m.mu.violations, fmt.Sprintf("offer %d was withdrawn while it was pulled", o.number))
	}
	if how == "abandoned" {
		m.mu.abandoned++
	}
	delete(m.mu.open, o.number)
	m.mu.ended[o.number] = how
	o.late = how == "abandoned" && m.mu.pulling[o.number] > 0
	late := o.late
	m.mu.Unlock()
	if !late {
		o.buf.Release()
	}
}
