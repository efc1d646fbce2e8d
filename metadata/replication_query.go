package metadata

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"objstore/internal/oerr"
	"objstore/metadata/host"
)

// The two h/ rows. The document has its own, because each HEAD and GET reads the state.
const (
	replicationStateRow    = 1
	replicationDocumentRow = 2
)

func (k *keys) replication(row byte) []byte {
	k.buf = append(k.start(tagReplication), row)
	return k.buf
}

func (k *keys) retry(key string) []byte {
	k.buf = append(k.start(tagRetry), key...)
	return k.buf
}

func (k *keys) skipped(key string, seq uint64) []byte {
	k.buf = binary.BigEndian.AppendUint64(appendKeyPart(k.start(tagSkipped), key), seq)
	return k.buf
}

// replication returns the span's stored state. It is nil without a rule, and after an error.
func (x *reader) replication() (*ReplicationState, error) {
	if !x.sp.Replicates {
		return nil, nil
	}
	row, _, err := x.r.Get(x.k.replication(replicationStateRow))
	if err != nil {
		return nil, err
	}
	return decodeReplicationRow(row) // a missing row is Corrupt
}

// replicationSubscriber returns the subscriber of a span that has a rule.
func (x *reader) replicationSubscriber() (*Subscriber, error) {
	dir, err := x.subscribers()
	if err != nil {
		return nil, err
	}
	if sub := dir.ofKind(SubscriberReplication); sub != nil {
		return sub, nil
	}
	return nil, oerr.Errorf(rowOp, oerr.Corrupt, "bucket %s has a replication rule without a subscriber", x.sp.Bucket)
}

func (x *reader) retry(key string) (r Retry, ok bool, err error) {
	row, ok, err := x.r.Get(x.k.retry(key))
	if !ok || err != nil {
		return r, false, err
	}
	r, err = decodeRetryRow(row)
	return r, err == nil, err
}

// eachRetry calls f for each retry row. f must not write.
func (x *reader) eachRetry(f func(Retry)) error {
	lower, upper := x.k.bounds(tagRetry)
	return scan(x.r, lower, upper, func(_, value []byte) (bool, error) {
		r, err := decodeRetryRow(value)
		if err == nil {
			f(r)
		}
		return true, err
	})
}

// askReplication answers QueryReplication, QueryRetries and QueryWalk.
func (x *reader) askReplication(q *Query, a *Answer) error {
	s, err := x.replication()
	if s == nil {
		return err
	}
	a.Replication = &ReplicationAnswer{State: *s}
	switch q.Op {
	case QueryRetries:
		return x.askRetries(q, a)
	case QueryWalk:
		return x.askWalk(q, a)
	}
	if err := x.addBacklog(&a.Replication.State); err != nil || !q.WithBody {
		return err
	}
	row, _, err := x.r.Get(x.k.replication(replicationDocumentRow))
	if err != nil {
		return err
	}
	d := rowDec(row)
	a.Replication.Document = d.bytes()
	return d.end()
}

// addBacklog fills in the fields that are not stored.
func (x *reader) addBacklog(s *ReplicationState) error {
	sub, err := x.replicationSubscriber()
	if err != nil {
		return err
	}
	s.Cursor, s.End = sub.Cursor, x.sp.Log.End
	if s.Retries == 0 {
		return nil
	}
	return x.eachRetry(func(r Retry) {
		total := &s.Refused
		switch r.Reason {
		case RetryCopying:
			total = &s.Copying
		case RetryConflict:
			total = &s.Conflicts
		}
		if total.Keys == 0 {
			total.Position, total.Since = r.Position, r.Since
		}
		*total = RetryTotal{total.Keys + 1, min(total.Position, r.Position), min(total.Since, r.Since)}
	})
}

// askRetries pages through the t/ or z/ rows. The cursor is what follows the last row's tag.
func (x *reader) askRetries(q *Query, a *Answer) error {
	tag := byte(tagRetry)
	if q.WithBody {
		tag = tagSkipped
	}
	first, upper := x.k.bounds(tag)
	lower := first
	if q.After != "" {
		lower = append(append(bytes.Clone(first), q.After...), 0)
	}
	last := ""
	return scan(x.r, lower, upper, func(key, value []byte) (bool, error) {
		if len(a.Replication.Retries) == min(q.pageSize(), MaxProgressRows) {
			a.Truncated, a.Next = true, last
			return false, nil
		}
		r, err := decodeRetryRow(value)
		a.Replication.Retries, last = append(a.Replication.Retries, r), string(key[len(first):])
		return true, err
	})
}

// askWalk lists the keys that have a version which the walk needs. It leaves out those that the
// log covers, so a walk ends however fast new keys are written.
func (x *reader) askWalk(q *Query, a *Answer) (err error) {
	s := &a.Replication.State
	if !s.Walk.Active() {
		return nil
	}
	it, err := x.r.Iter(x.k.bounds(tagVersion))
	if err != nil {
		return err
	}
	defer func() {
		host.CompactIfSparse(it)
		err = cmp.Or(err, it.Close())
	}()
	seekAfter := func(key string) bool { return it.SeekGE(append(x.k.version(key, 0), 0)) }
	last := q.After
	for rows, ok := 0, seekAfter(last); ok; rows++ {
		key, _, err := splitKeyPart(it.Key()[len(x.k.prefix)+1:])
		if err != nil {
			return err
		}
		if key != last && rows >= q.pageSize() {
			a.Truncated, a.Next = true, last
			return nil
		}
		last = key
		if _, selected := s.Rule.Match(key); !selected {
			prefix := s.Rule.prefixAfter(key)
			lower, _ := x.versionsUnder(prefix)
			ok = prefix != "" && it.SeekGE(lower)
			continue
		}
		v, err := decodeListedRow(it.Value(), key)
		if err != nil {
			return err
		}
		// A very long history is listed without being read to its end, which bounds the query.
		if s.Walk.needs(v.changed) || rows >= 2*MaxListKeys {
			a.Replication.Keys = append(a.Replication.Keys, key)
			ok = seekAfter(key)
		} else {
			ok = it.Next()
		}
	}
	return nil
}

// prefixAfter returns the lowest prefix that sorts after key, or "".
func (r *ReplicationRule) prefixAfter(key string) (next string) {
	for _, f := range r.Filters {
		if f.Prefix > key && (next == "" || f.Prefix < next) {
			next = f.Prefix
		}
	}
	return next
}
