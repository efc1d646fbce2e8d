package dc

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"

	"objstore/internal/verbs"
	"objstore/shard/internal/staged"
)

const (
	// stagedDepth is the send queue's depth for staged batches and placements, including reservedDepth.
	stagedDepth = 32
	// pollDepth is how many completions are taken at a time. Only a failed batch has more than one.
	pollDepth = 16
)

// sendDepth is the work requests of one initiator. Queues are pinned, so they are deep only if
// unstaged batches need it.
func (c *Config) sendDepth() int {
	if c.Buffers == nil {
		return stagedDepth
	}
	return staged.MaxBatch + reservedDepth
}

// initiator is a DC initiator with a completion queue of its own, so that whoever leases it waits for its completions
// and nobody else's.
type initiator struct {
	on    *device
	index int // its probe buffer
	cq    *verbs.CQ
	dci   *verbs.DCI
	epoch uint64            // of the device, when it was started
	stuck atomic.Bool       // it could not be stopped: until it is destroyed it may touch memory
	kept  staged.Quarantine // memory that it may touch until then
}

func (in *initiator) build() error {
	var err error
	sendDepth := in.on.f.cfg.sendDepth()
	if in.cq, err = in.on.dev.CreateCQ(sendDepth, in.on.dev.NextVector()); err != nil {
		return err
	}
	if in.dci, err = in.on.f.direct.CreateDCI(in.on.pd, verbs.DCIConfig{CQ: in.cq, SendWR: sendDepth, SendSGE: 1}); err != nil {
		_ = in.cq.Close() // the first error is the reason
		in.cq = nil
		return err
	}
	return in.start()
}

func (in *initiator) start() error {
	in.epoch = in.on.epoch.Load() // before the state, so that an old state never gets a new epoch
	attr := in.on.attributesFor(in.on.port.Status().State)
	attr.SendPSN = rand.Uint32() & (1<<24 - 1)
	return in.dci.Start(attr)
}

// drain waits until nothing of an initiator in ERR is outstanding. A mark is posted behind everything else: in ERR it
// is flushed, after what was before it. Completions that were lost on the way are thus known to be over as well.
func (in *initiator) drain(mark verbs.DCWR) error {
	mark.ID = markID
	mark.Op, mark.Local = verbs.OpWrite, verbs.SGE{}
	if err := in.dci.Post(mark); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	var buf [pollDepth]verbs.Completion
	for {
		n, err := in.cq.Wait(ctx, buf[:])
		if err != nil {
			return err
		}
		for _, c := range buf[:n] {
			if c.ID == markID {
				return nil
			}
		}
	}
}

// destroy ends the initiator for good. When it returns nil, nothing of it touches memory any more.
func (in *initiator) destroy() error {
	var errs []error
	if in.dci != nil {
		if err := in.dci.Close(); err != nil {
			return err
		}
		in.dci = nil
	}
	if in.cq != nil {
		errs = append(errs, in.cq.Close())
		in.cq = nil
	}
	return errors.Join(errs...)
}

// Close destroys the initiator of a device that was given up, and releases the memory that it kept.
func (in *initiator) Close() error {
	in.on.mender.Wait()
	if err := in.destroy(); err != nil {
		return err
	}
	in.kept.Release(in.on.f.Staging())
	in.stuck.Store(false)
	return nil
}

// mend makes an initiator that is in ERR, or that was destroyed, serviceable again.
func (in *initiator) mend() error {
	if in.dci == nil {
		return in.build()
	}
	err := in.dci.Reset()
	if err == nil {
		// What a reset left in the completion queue is of the past.
		var buf [pollDepth]verbs.Completion
		for n := len(buf); n == len(buf) && err == nil; {
			n, err = in.cq.Poll(buf[:])
		}
	}
	if err == nil {
		err = in.start()
	}
	if err != nil {
		return errors.Join(err, in.destroy())
	}
	return nil
}
