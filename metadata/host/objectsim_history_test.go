package host_test

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"

	"objstore/internal/ident"
)

// opKind is what a client asked.
type opKind uint8

const (
	opRead opKind = iota // a get, or what a page of a listing shows of one key
	opPut
	opPutIfAbsent
	opPutIfMatch
	opDelete
	opDeleteIfMatch
)

func (k opKind) String() string {
	return [...]string{"read", "put", "put if absent", "put if match", "delete", "delete if match"}[k]
}

// objectKey names a register of the sequential model.
type objectKey struct {
	bucket ident.ID
	key    string
}

// operation is one of a client's, with its invocation and its response. status 0 is an unknown outcome: it may take
// effect at any time after the call.
type operation struct {
	kind      opKind
	key       objectKey
	etag      string // that it writes, or that a read saw; "" is absent
	cond      string // that If-Match names
	node      ident.Node
	call, ret int64
	status    int
	ended     bool
	refused   bool // a definite failure other than that of its condition: it never takes effect
	doubtful  bool // one of its requests has an unknown outcome

	// An attempt is not in the history, because its write is.
	attemptOf *simWrite
	made      *made // by this attempt, if it takes effect
}

// history is what clients did in this schedule, and what is known from those before.
type history struct {
	ops   []*operation
	made  map[string]*made     // by ETag
	last  map[objectKey]string // ETag last seen
	final map[objectKey]string // that earlier schedules left
	gone  map[ident.ID]bool    // buckets that were dropped
}

func newHistory() history {
	return history{made: map[string]*made{}, last: map[objectKey]string{}, final: map[objectKey]string{}, gone: map[ident.ID]bool{}}
}

func (h *history) begin(op *operation) *operation {
	h.ops = append(h.ops, op)
	return op
}

func (h *history) write(op *operation, m *made) {
	if op.attemptOf != nil {
		op.made = m
		return
	}
	h.made[op.etag] = m
	h.begin(op)
}

func (h *history) end(op *operation, status int, ret int64) {
	if op == nil || op.ended {
		return
	}
	op.ended, op.status, op.ret = true, status, ret
	if status == 0 {
		op.ret = math.MaxInt64
	}
	if status == 200 {
		h.last[op.key] = op.etag
	}
}

func (h *history) refuse(op *operation) {
	if op != nil && !op.ended {
		op.ended, op.refused = true, true
	}
}

func (h *history) saw(k objectKey, etag string, call, ret int64) {
	h.begin(&operation{kind: opRead, key: k, etag: etag, call: call, ret: ret, status: 200, ended: true})
	h.last[k] = etag
}

// crashed leaves open what clients had asked a process that is gone.
func (h *history) crashed(n ident.Node) {
	for _, op := range h.ops {
		if op.node == n {
			h.end(op, 0, 0)
		}
	}
}

// apply is the sequential rule: a key is a register of the ETag of its current version. The status follows from the state;
// an unknown outcome has the effect it would have had, and may stand at the end, where nobody saw any.
func (op *operation) apply(state string) (ok bool, next string) {
	if op.kind == opRead {
		return op.etag == state, state
	}
	want, next := 200, op.etag
	switch {
	case op.kind == opPutIfAbsent && state != "":
		want, next = 412, state
	case op.kind != opPutIfMatch && op.kind != opDeleteIfMatch:
	case state == "":
		want, next = 404, state
	case state != op.cond:
		want, next = 412, state
	}
	return op.status == 0 || op.status == want, next
}

// historyTimeout bounds the search for an order; a history of one key in one schedule takes far less.
const historyTimeout = 2 * time.Minute

// checkHistory checks invariants 1 to 3, 5 and 6 of what clients saw: for each key there is one order of all operations that
// agrees with the sequential rule and with the order in real time, up to what is there now.
func (l *objects) checkHistory() error {
	h := &l.hist
	there := map[ident.ID]map[string]string{}
	current := func(k objectKey) (string, error) {
		keys, ok := there[k.bucket]
		if !ok {
			var err error
			if keys, err = l.listed(k.bucket); err != nil {
				return "", err
			}
			there[k.bucket] = keys
		}
		return keys[k.key], nil
	}
	parts := map[objectKey][]porcupine.Operation{}
	for _, op := range h.ops {
		if op.refused || !op.ended && op.kind == opRead {
			continue
		}
		if !op.ended {
			return fmt.Errorf("%s of key %q by node %d never got an outcome", op.kind, op.key.key, op.node)
		}
		parts[op.key] = append(parts[op.key], porcupine.Operation{Input: op, Call: op.call, Return: op.ret})
	}
	for k, want := range h.final {
		if _, touched := parts[k]; touched {
			continue // a part of the order that is looked for
		}
		got, err := current(k)
		if err != nil {
			return err
		}
		if got != want {
			return fmt.Errorf("invariant 5: key %q was left with etag %q and has %q now", k.key, want, got)
		}
	}
	model := porcupine.Model{
		Init: func() any { return "" },
		Step: func(state, in, _ any) (bool, any) {
			ok, next := in.(*operation).apply(state.(string))
			return ok, next
		},
	}
	for k, ops := range parts {
		etag, err := current(k)
		if err != nil {
			return err
		}
		if was := h.final[k]; was != "" { // what the schedules before left
			ops = append(ops, porcupine.Operation{Input: &operation{kind: opPut, etag: was, status: 200, key: k}, Call: -1, Return: -1})
		}
		now := l.now()
		ops = append(ops, porcupine.Operation{Input: &operation{kind: opRead, key: k, etag: etag, status: 200, call: now, ret: now}, Call: now, Return: now})
		settleUnknown(ops)
		if res := porcupine.CheckOperationsTimeout(model, ops, historyTimeout); res != porcupine.Ok {
			return fmt.Errorf("invariants 1 to 3: no order of the operations on key %q agrees with what was answered (%s):%s", k.key, res, describe(ops))
		}
		if err := checkConditions(ops); err != nil {
			return err
		}
		h.final[k] = etag
	}
	h.ops = nil
	return nil
}

// settleUnknown ends writes of unknown outcome whose ETag somebody saw: they took effect before that. It keeps the search
// small and hides nothing.
func settleUnknown(ops []porcupine.Operation) {
	seen := map[string]int64{}
	for _, o := range ops {
		if op := o.Input.(*operation); op.kind == opRead && op.etag != "" {
			if at, ok := seen[op.etag]; !ok || o.Return < at {
				seen[op.etag] = o.Return
			}
		}
	}
	for i := range ops {
		op := ops[i].Input.(*operation)
		if at, ok := seen[op.etag]; ok && op.status == 0 {
			ops[i].Return = max(at, ops[i].Call)
		}
	}
}

// checkConditions checks invariant 2 without the search: one ETag is replaced or deleted at most once under If-Match.
func checkConditions(ops []porcupine.Operation) error {
	won := map[string]int{}
	for _, o := range ops {
		if op := o.Input.(*operation); op.cond != "" && op.status == 200 {
			if won[op.cond]++; won[op.cond] > 1 {
				return fmt.Errorf("invariant 2: if-match of etag %s succeeded twice on key %q", op.cond, op.key.key)
			}
		}
	}
	return nil
}

func describe(ops []porcupine.Operation) string {
	var b strings.Builder
	for _, o := range ops {
		op := o.Input.(*operation)
		fmt.Fprintf(&b, "\n  %d to %d: %s etag %s if-match %s: status %d", o.Call, o.Return, op.kind, strings.TrimLeft(op.etag, "0"), strings.TrimLeft(op.cond, "0"), op.status)
	}
	return b.String()
}
