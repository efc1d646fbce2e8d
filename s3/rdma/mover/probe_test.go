package mover

import (
	"errors"
	"testing"

	"objstore/internal/edge/portprobe"
	"objstore/internal/verbs"
	"objstore/s3/rdma"
	shardrc "objstore/shard/rc"
)

func TestOnlyASilentPortGetsTheVerdictNoAnswer(t *testing.T) {
	for _, c := range []struct {
		err  error
		want string
	}{
		{portprobe.ErrNoAnswer, "no_answer"},
		{errors.Join(shardrc.ErrGone, verbs.StatusRetryExceeded), "no_answer"},
		{shardrc.ErrGone, "connection"},
	} {
		if no, ok := errors.AsType[*rdma.Refusal](probeRefusal(c.err)); !ok || no.Reason != c.want {
			t.Errorf("%v: %+v, expected %s", c.err, no, c.want)
		}
	}
}
