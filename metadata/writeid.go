package metadata

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// MaxWriteLifetimeSeconds is how far a WriteID's deadline may be ahead of the leader's clock.
const MaxWriteLifetimeSeconds = 15 * 60

// WriteID is a client's name for one write, and is the same in all its attempts.
//
// Suppose that a node hangs with a PUT of A. The client repeats it on another node, and then stores
// B. When the first node resumes, it must not replace B with A. Command.RequestID cannot prevent
// that: each gateway chooses its own, and its window counts log entries, which a hang can outlast.
// So the span keeps the outcome of each ID in a w/ row, and executes no ID after its deadline.
//
// Final refusals are kept too. Otherwise a retry could fail its precondition, and the first attempt
// could succeed once the key has changed. The user is not part of the identity, because renewed
// credentials may name another one, and a retry that missed its row would be applied twice. To use
// another client's ID, a caller must know its 128 bits and have the right to write that key.
//
// A retry stores its shards before it learns that it is a duplicate, and then removes them. Asking
// first would add a metadata read to every PUT, for a rare case.
//
// Invariant: among a span's commands with the same key and WriteID, at most one takes effect, and
// none after a final refusal. This holds whatever the clocks do; see writeWindow.
type WriteID struct {
	ID       ident.ID // random, and not zero
	Deadline int64    // Unix seconds
}

// IsZero reports whether there is no write ID.
func (w WriteID) IsZero() bool { return w == WriteID{} }

// writeIDVersion is the version of OpPut, OpDelete and OpDeleteVersion with a WriteID.
const writeIDVersion = 5

func takesWriteID(op Op) bool { return op == OpPut || op == OpDelete || op == OpDeleteVersion }

func (c *Command) hasWriteID() bool { return !c.WriteID.IsZero() && takesWriteID(c.Op) }

func (c *Command) validateWriteID() error {
	if w := c.WriteID; !w.IsZero() && (!takesWriteID(c.Op) || w.ID.IsZero() || w.Deadline <= 0) {
		return invalid("op %d with write ID %s and deadline %d, expected a put or delete with both", c.Op, w.ID, w.Deadline)
	}
	return nil
}

func (c *Command) appendWriteID(b []byte) []byte {
	b = appendInt(append(b, c.WriteID.ID[:]...), c.WriteID.Deadline)
	if c.statesTime() {
		return appendInt(append(b, 1), c.StatedTime)
	}
	return append(b, 0)
}

func (c *Command) readWriteID(d *dec) {
	if c.WriteID = (WriteID{d.id(), d.int()}); c.WriteID.IsZero() {
		d.failf("read a write ID of zeros, expected a random one")
	}
	if d.bool() {
		c.StatedTime = readStatedTime(d)
		if !canStateTime(c.Op) {
			d.failf("read a stated time with op %d, expected none", c.Op)
		}
	}
}

// repeatBlock begins the last section of a Result, which only a repeated one has.
const repeatBlock = 2

func (r *Result) appendRepeat(b []byte) []byte {
	b = appendList(append(b, repeatBlock), r.Checksums, appendChecksum)
	if r.Encryption == (Encryption{}) {
		return append(b, 0)
	}
	return r.Encryption.append(append(b, 1))
}

func (r *Result) readRepeat(d *dec) {
	d.version(repeatBlock)
	r.Repeated, r.Checksums = true, list(d, minChecksum, readChecksum)
	if d.bool() {
		r.Encryption = readEncryption(d)
	}
}

// writeShape is what apply compares between attempts. Digests may be random or encrypted, so the
// gateway compares those.
type writeShape struct {
	op     Op
	size   int64     // of OpPut
	target VersionID // of OpDeleteVersion
}

// appendWriteRow writes a w/ row. res is what later attempts get.
func appendWriteRow(b []byte, s writeShape, res *Result) []byte {
	b = appendInt(append(b, rowVersion, byte(s.op)), s.size)
	if s.op == OpDeleteVersion {
		b = s.target.append(b)
	}
	return res.Append(b)
}

func decodeWriteRow(b []byte) (writeShape, *Result, error) {
	d := rowDec(b)
	s := writeShape{op: Op(d.u8()), size: d.int()}
	if s.op == OpDeleteVersion {
		s.target = readVersionID(d)
	}
	res, err := readResult(d)
	return s, res, err
}

// writesFrom appends to b the least key of the w/ rows with this deadline.
func (k *keys) writesFrom(b []byte, deadline int64) []byte {
	return binary.BigEndian.AppendUint64(append(append(b, k.prefix...), tagWrite), uint64(deadline))
}

// write appends the key of a w/ row to b. The hash keeps it short for a long object key.
func (k *keys) write(b []byte, id WriteID, key string) []byte {
	k.buf = append(append(k.buf[:0], id.ID[:]...), key...)
	sum := sha256.Sum256(k.buf)
	return append(k.writesFrom(b, id.Deadline), sum[:16]...)
}

// isFinal reports whether a refusal concerns the write, and so binds all its attempts. The others,
// such as an outdated map or an abandoned blob, concern one attempt, and the next may succeed.
func isFinal(kind oerr.Kind) bool {
	switch kind {
	case oerr.PreconditionFailed, oerr.NoSuchKey, oerr.ObjectLocked, oerr.LockNotEnabled, oerr.QuotaExceeded:
		return true
	}
	return false
}

// executeOnce is execute for a command with a WriteID. The lookup comes before every check, because
// the first attempt's own effect, or the time since, may fail it.
func (t *txn) executeOnce() error {
	id, now := t.c.WriteID, t.c.Now/1000
	window, err := t.writeWindow()
	if err != nil {
		return err
	}
	shape := writeShape{op: t.c.Op, target: t.c.Target}
	if t.c.Op == OpPut {
		shape.size = t.c.Version.Size
	}
	t.writeKey = t.k.write(t.writeKey[:0], id, t.c.Key)
	switch row, found, err := t.r.Get(t.writeKey); {
	case err != nil:
		return err
	case found:
		return t.repeat(row, shape)
	case now > id.Deadline || window.wasTrimmed(id.Deadline):
		return refuse(oerr.WriteExpired, "the write's deadline %d has passed", id.Deadline)
	case id.Deadline > now+MaxWriteLifetimeSeconds:
		return refuse(oerr.WriteTooEarly, "the write's deadline is %d s ahead, expected at most %d", id.Deadline-now, MaxWriteLifetimeSeconds)
	case !window.add(id.Deadline):
		return refuse(oerr.Busy, "the bucket has %d write IDs with a similar deadline", maxPeriodWrites)
	}

	outcome := t.execute()
	res := t.res
	switch no, ok := errors.AsType[*refused](outcome); {
	case ok && isFinal(no.kind):
		res = Result{Code: 1 + uint8(no.kind)}
	case outcome != nil:
		return outcome
	case t.c.Op == OpPut:
		res.Checksums, res.Encryption = t.c.Version.Checksums, t.c.Version.Encryption
	}
	res.Repeated, res.Index = true, 0
	t.buf = appendWriteRow(t.buf[:0], shape, &res)
	if err := t.rw.Set(t.writeKey, t.buf); err != nil {
		return err
	}
	if err := t.trimAndStore(&window); err != nil {
		return err
	}
	return outcome
}

// repeat answers a later attempt from the w/ row of the first.
func (t *txn) repeat(row []byte, shape writeShape) error {
	first, res, err := decodeWriteRow(row)
	if err != nil {
		return err
	}
	if first != shape {
		return refuse(oerr.WriteMismatch, "the write ID was used with another operation, size or version")
	}
	t.res = *res
	t.res.Index = t.index
	return nil
}
