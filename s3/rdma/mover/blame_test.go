package mover

import (
	"errors"
	"fmt"
	"testing"

	"objstore/internal/edge/clientwait"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/s3/rdma"
	"objstore/shard/dc"
	shardrc "objstore/shard/rc"
)

func TestOnlyFailuresThatAClientCanCauseAreMarked(t *testing.T) {
	s := New(Rule{}, Deps{})
	for _, c := range []struct {
		err        error
		byDC, byRC bool
	}{
		{dc.ErrNotDelivered, true, true},
		{verbs.StatusRemoteInvalid, true, true},
		{verbs.StatusRemoteAccess, true, true},
		{verbs.StatusRemoteOperation, true, true},
		{verbs.StatusRemoteAborted, true, true},
		{verbs.StatusBadResponse, true, true},
		{verbs.StatusRetryExceeded, true, true},
		{verbs.StatusRNRRetryExceeded, true, true},
		{dc.ErrStopped, true, true},
		{errors.Join(clientwait.ErrPaused, dc.ErrStopped), true, true},
		{verbs.StatusFlushed, false, true},

		{errors.Join(dc.ErrDown, verbs.StatusRetryExceeded), false, false},
		{errors.Join(dc.ErrStopped, dc.ErrDown), false, false},
		{errors.Join(verbs.StatusRemoteAccess, dc.ErrStuck), false, false},
		{errors.Join(shardrc.ErrGone, verbs.StatusFlushed), false, false},
		{verbs.StatusLocalProtection, false, false},
		{verbs.StatusFatal, false, false},
		{dc.ErrWindow, false, false},
		{errors.New("unforeseen"), false, false},
	} {
		err := fmt.Errorf("wrapped: %w", c.err)
		if got := (&transfer{s: s, dc: new(dc.Order)}).byClient(err); got != c.byDC {
			t.Errorf("over DC, %v: by the client is %t", c.err, got)
		}
		failed := (&transfer{s: s}).failed(err)
		if oerr.IsByClient(failed) != c.byRC || !errors.As(failed, new(*rdma.Failure)) {
			t.Errorf("over RC, %v became %v, by the client: %t", c.err, failed, oerr.IsByClient(failed))
		}
	}
}

func TestRunningShortIsOverloadAndNoFailure(t *testing.T) {
	m := &transfer{s: New(Rule{}, Deps{})}
	for _, err := range []error{dc.ErrBusy, dc.ErrStaging, dc.ErrLate} {
		if no := refusalOf(t, m.failed(err)); !no.Overload {
			t.Errorf("%v became %+v", err, no)
		}
	}
}
