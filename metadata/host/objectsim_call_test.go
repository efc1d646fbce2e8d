package host_test

import (
	"slices"

	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/metadata/host"
)

// maxTries is how often a command is tried before its outcome stays unknown.
const maxTries = 6

// gateway is a node's process, which crashes with the node.
type gateway struct {
	id         ident.Node
	start      ident.ID
	registered bool // group 0 knows the start id: before that nothing is written
	machine    *cluster.Machine
	view       *cluster.View
	applied    *cluster.View // newer than view while the node is lagging
	lagging    bool
	inflight   map[ident.ID]bool // blobs without an outcome
	index      map[ident.Group]uint64
	puts       uint64
}

// restart gives the process a new start id and registers it.
func (l *objects) restart(gw *gateway) {
	gw.start, gw.registered = l.id(), false
	clear(gw.inflight)
	clear(gw.index)
	l.register(gw, gw.start)
}

func (l *objects) register(gw *gateway, start ident.ID) {
	l.exec(gw, &cluster.Command{Op: cluster.OpUpdateNode, Node: &cluster.Node{ID: gw.id, StartID: start}}, func(res *cluster.CommandResult, err error) {
		if gw.start != start {
			return
		}
		if gw.registered = err == nil && res.Code == 0; !gw.registered {
			l.tasks = append(l.tasks, func() {
				if gw.start == start {
					l.register(gw, start)
				}
			})
		}
	})
}

// call is a command on its way to the leader of a group, as metadata/router carries it: every try has the same request
// id, from the second on with the index that the first began at.
type call struct {
	l       *objects
	gw      *gateway
	g       ident.Group
	request ident.ID
	encode  func(first uint64) []byte
	done    func(data []byte, err error)
	op      *operation // what a client waits for, nil otherwise
	put     *put       // whose commit it is, nil otherwise
	lost    func()     // the process is gone, may be nil

	once    bool // a client's that is tried on the own node only, and not again
	first   uint64
	tries   int
	asked   bool // a try may have been proposed
	attempt int  // the newest: answers to older ones are not heard
	waiting bool
	idle    int // rounds of healing without an answer
	over    bool
}

// command sends a metadata command. done gets the result, or an error when there is none: OutcomeUnknown or Unavailable.
func (l *objects) command(gw *gateway, op *operation, cmd *metadata.Command, done func(res *metadata.Result, err error)) {
	cmd.RequestID = l.id()
	cmd.CodeOnly = gw.view != nil && gw.view.Format >= format.ErrorCodes
	l.stateTime(cmd)
	c := &call{l: l, gw: gw, g: metaGroup, request: cmd.RequestID, op: op, once: op != nil && l.chance(10)}
	c.encode = func(first uint64) []byte {
		cmd.FirstIndex = l.writes.firstIndex(first)
		return cmd.Append(nil)
	}
	if op != nil && op.attemptOf != nil {
		l.identify(c, cmd)
	}
	c.done = func(data []byte, err error) {
		if err != nil {
			done(nil, err)
			return
		}
		res, derr := metadata.DecodeResult(data)
		if derr != nil {
			l.w.Failf("result: %v", derr)
			return
		}
		if res.Code != 0 {
			l.seen.refuse(cmd.RequestID, res.Detail)
		}
		done(res, nil)
	}
	l.calls = append(l.calls, c)
}

// exec sends a group-0 command.
func (l *objects) exec(gw *gateway, cmd *cluster.Command, done func(res *cluster.CommandResult, err error)) {
	cmd.RequestID = l.id()
	c := &call{l: l, gw: gw, request: cmd.RequestID}
	c.encode = func(first uint64) []byte {
		cmd.FirstIndex = first
		b, err := cmd.Encode()
		if err != nil {
			l.w.Failf("encode: %v", err)
		}
		return b
	}
	c.done = func(data []byte, err error) {
		if err != nil {
			done(nil, err)
			return
		}
		res, derr := cluster.DecodeResult(data)
		if derr != nil {
			l.w.Failf("result: %v", derr)
			return
		}
		done(&res, nil)
	}
	l.calls = append(l.calls, c)
}

// tryCall tries one command that waits for no answer, or gives up waiting for one.
func (l *objects) tryCall() {
	c, ok := pick(l, l.calls)
	switch {
	case !ok:
	case !c.waiting:
		c.try()
	case l.chance(15):
		c.giveUp()
	}
}

// giveUp stops waiting for an answer: what was asked may be done all the same.
func (c *call) giveUp() { c.waiting, c.asked = false, true }

func (c *call) try() {
	l, w := c.l, c.l.w
	if c.tries++; c.tries > maxTries || c.once && c.tries > 1 {
		kind := oerr.Unavailable
		if c.asked {
			kind = oerr.OutcomeUnknown
			l.did[didUnknown]++
		} else {
			l.seen.refuse(c.request, "never asked")
		}
		c.finish(nil, oerr.Errorf("sim", kind, "%d tries", c.tries-1))
		return
	}
	if c.tries == 1 {
		c.first = max(c.gw.index[c.g], 1)
	} else {
		l.did[didRetry]++
	}
	first := uint64(0)
	if c.tries > 1 {
		first = c.first
	}
	to := w.Believed(c.gw.id, c.g)
	if lead := w.Leader(c.g); c.tries > 1 && l.chance(60) && lead != 0 {
		to = lead
	}
	if to == 0 || c.tries > 1 && l.chance(20) {
		to = ident.Node(1 + l.rng.IntN(w.Nodes()))
	}
	if c.once {
		to = c.gw.id
	}
	c.attempt++
	data, at := c.encode(first), c.attempt
	if to != c.gw.id {
		c.asked = true // the connection may have broken after the command had gone
		if w.Cut(c.gw.id, to) {
			return
		}
	}
	c.waiting, c.idle = true, 0
	send := func() {
		w.Propose(to, c.g, slices.Clone(data), func(a host.Applied, err error) {
			if !oerr.Is(err, oerr.NotLeader) {
				c.asked = true
			}
			if to != c.gw.id && (w.Cut(to, c.gw.id) || l.chance(5)) {
				return // the answer is lost
			}
			c.answer(at, a, err)
		})
	}
	switch n := l.rng.IntN(20); {
	case n < 3 && to != c.gw.id:
		l.mail = append(l.mail, send)
	case n == 3 && to != c.gw.id:
		send()
		l.mail = append(l.mail, send)
	default:
		send()
	}
}

func (c *call) answer(at int, a host.Applied, err error) {
	if c.over || at != c.attempt || !c.waiting {
		return
	}
	c.waiting = false
	if err != nil {
		return // tried again
	}
	c.gw.index[c.g] = max(c.gw.index[c.g], a.Index)
	c.finish(a.Data, nil)
}

func (c *call) finish(data []byte, err error) {
	c.over = true
	c.l.calls = slices.DeleteFunc(c.l.calls, func(x *call) bool { return x == c })
	c.done(data, err)
}

// leave is the end of the process that sent the command: the command may be on its way still.
func (c *call) leave() {
	w, data := c.l.w, c.encode(0)
	if c.l.chance(50) {
		return
	}
	c.l.mail = append(c.l.mail, func() {
		if lead := w.Leader(c.g); lead != 0 {
			w.Propose(lead, c.g, data, func(host.Applied, error) {})
		}
	})
}

// deliver lets a delayed command arrive: perhaps long after its sender has given it up.
func (l *objects) deliver() {
	if len(l.mail) == 0 {
		return
	}
	i := l.rng.IntN(len(l.mail))
	f := l.mail[i]
	l.mail = slices.Delete(l.mail, i, i+1)
	f()
}

// read is a linearizable read, which counts as under way until it has an outcome.
func (l *objects) read(n ident.Node, g ident.Group, f func(host.Applied, error)) {
	l.reads++
	l.w.Read(n, g, func(a host.Applied, err error) {
		l.reads--
		f(a, err)
	})
}

// clientRead is a read that a leader lease may answer.
func (l *objects) clientRead(n ident.Node, g ident.Group, f func(host.Applied, error)) {
	l.reads++
	l.w.ClientRead(n, g, func(a host.Applied, err error) {
		l.reads--
		f(a, err)
	})
}

// ask reads a group's state at its leader. f is not called when there is none, or it does not answer.
func (l *objects) ask(gw *gateway, q *metadata.Query, f func(a *metadata.Answer, err error)) {
	to := l.w.Leader(metaGroup)
	if believed := l.w.Believed(gw.id, metaGroup); believed != 0 && l.chance(30) {
		to = believed // who was leader once may think it still is
	}
	if to == 0 || to != gw.id && (l.w.Cut(gw.id, to) || l.w.Cut(to, gw.id)) {
		return
	}
	start := gw.start
	read := l.read
	if q.Op == metadata.QueryGet || q.Op == metadata.QueryGetVersion || q.Op == metadata.QueryList {
		read = l.clientRead
	}
	read(to, metaGroup, func(_ host.Applied, err error) {
		if err != nil || gw.start != start {
			return
		}
		var a *metadata.Answer
		var refused error
		verr := l.w.View(to, metaGroup, func(r host.Reader) error {
			a, refused = metadata.Ask(r, q)
			return nil
		})
		if verr != nil || oerr.Is(refused, oerr.Internal) || oerr.IsCorrupt(refused) {
			l.w.Failf("query %d on node %d: %v, %v", q.Op, to, verr, refused)
			return
		}
		f(a, refused)
	})
}
