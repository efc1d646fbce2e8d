package fabric

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

const (
	askTries  = 5                      // of one question that got no answer, in a row
	askPause  = 500 * time.Millisecond // between them
	endWithin = 5 * time.Second        // to tell a node that the check is over
)

// asker is a coordinator's way to one running node.
type asker struct {
	ask     func(context.Context, Question) (Answer, error)
	session string
	number  uint64
	closed  sync.Once
	err     error // of the close
}

// NewAsked makes a Remote of anything that carries questions to a node's Service and answers back. An error of the kind
// Unavailable or Busy may be about the way there: the question is put again a few times.
func NewAsked(ask func(context.Context, Question) (Answer, error)) Remote {
	return &asker{ask: ask, session: ident.New().String()}
}

// Call implements Remote.
func (a *asker) Call(ctx context.Context, op string, body, into any) error {
	b, err := json.Marshal(body)
	if err != nil {
		return oerr.E("fabric."+op, oerr.Internal, err)
	}
	ctx, cancel := context.WithTimeout(ctx, agentRequest)
	defer cancel()
	a.number++
	q := Question{Session: a.session, Number: a.number, Op: op, Body: b}
	for lost := 0; ; {
		answer, err := a.ask(ctx, q)
		switch {
		case ctx.Err() != nil:
			return oerr.E("fabric."+op, oerr.DeadlineExceeded, errors.Join(context.Cause(ctx), err))
		case (oerr.Is(err, oerr.Unavailable) || oerr.Is(err, oerr.Busy)) && lost < askTries:
			lost++
			retry.Pause(ctx, askPause)
			continue
		case err != nil:
			return oerr.Wrap("fabric."+op, err)
		case !answer.Done:
			lost = 0
			continue
		case answer.Err != "":
			return oerr.E("fabric."+op, oerr.Unavailable, errors.New(answer.Err))
		case into == nil:
			return nil
		}
		return understood(op, answer.Body, into)
	}
}

// Close implements Remote.
func (a *asker) Close() error {
	a.closed.Do(func() {
		ctx, cancel := context.WithTimeout(context.Background(), endWithin)
		defer cancel()
		_, a.err = a.ask(ctx, Question{Session: a.session, Number: a.number + 1, Op: opEnd})
	})
	return a.err
}
