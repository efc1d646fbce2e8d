package metadata

import (
	"errors"

	"objstore/internal/oerr"
	"objstore/metadata/host"
)

// explained returns the result in a row of the dedup window, with a text if it is a refusal.
//
// The code alone does not tell a user which part or limit is at fault. But the cause has rarely gone
// since the first attempt, so the command is tried again, as far as its first write. A refusal comes
// before that. The stored code stays the outcome, whatever the trial finds.
func (t *txn) explained(row []byte) ([]byte, error) {
	res, err := readResult(rowDec(row))
	if err != nil {
		return nil, err
	}
	if res.Code != 0 && res.Detail == "" {
		kind := oerr.Kind(res.Code - 1)
		res.Detail = kind.Earlier()
		trial := &txn{}
		trial.reset(readOnly{t.rw}, t.index, t.c)
		if no, ok := errors.AsType[*refused](trial.dispatch()); ok && no.kind == kind {
			res.Detail = no.detail
		}
	}
	return res.Append(nil), nil
}

// readOnly fails every write.
type readOnly struct{ host.Reader }

func (readOnly) Set(_, _ []byte) error         { return errors.ErrUnsupported }
func (readOnly) Delete([]byte) error           { return errors.ErrUnsupported }
func (readOnly) DeleteRange(_, _ []byte) error { return errors.ErrUnsupported }

// WithoutText implements host.StateMachine. It returns a row of the dedup window as a command with
// CodeOnly writes it.
func (m *Machine) WithoutText(key, value []byte) []byte {
	if len(key) == 0 || key[0] != groupDedup {
		return value
	}
	res, err := readResult(rowDec(value))
	if err != nil || res.Detail == "" {
		return value
	}
	res.Detail = ""
	return res.Append([]byte{rowVersion})
}
