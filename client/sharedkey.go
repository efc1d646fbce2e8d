package client

import "sync"

// sharedKeys lets the pieces of one Download or Upload use the buffer's lasting keys together.
//
// With a key for each request, all pieces but one would pin memory that is pinned already. But
// revoking a shared key would break the other pieces' transfers. So a piece that must revoke closes
// the key to new pieces and waits, and the last piece to leave revokes it. The wait delays no other
// call: all pieces have one context, and their call returns only after the last of them.
//
// Invariant: as with a key of its own, a piece's revoke returns only when the key is invalid, or
// with ErrNotRevoked. No key is revoked under a running request.
type sharedKeys struct {
	mu   sync.Mutex
	keys map[*adapter]*sharedKey // those with users
}

// sharedKey holds a lasting key from its first user to its last.
type sharedKey struct {
	set    *sharedKeys
	holder *lease

	users    int  // guarded by set.mu
	revoking bool // guarded by set.mu

	released chan struct{}
	err      error // of the revocation; valid after released
}

// join gives l the lasting key of its rail, if that is registered and no other call holds it.
func (s *sharedKeys) join(l *lease) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.keys[l.rail]
	if k == nil {
		key := l.region.keys[l.rail]
		if key.mr.Load() == nil {
			key.sliced.Add(int64(l.n))
			return false
		}
		if !key.tryLease() {
			return false
		}
		holder := &lease{region: l.region, rail: l.rail, key: key, mr: key.mr.Load()}
		if holder.mr == nil { // its last holder has just revoked it
			holder.release()
			return false
		}
		k = &sharedKey{set: s, holder: holder, released: make(chan struct{})}
		s.keys[l.rail] = k
	}
	// A piece may wait in revoke with its RC connection, so no other user may have to wait for that.
	if k.revoking || k.users == maxConnections {
		return false
	}
	k.users++
	l.shared, l.mr = k, k.holder.mr
	return true
}

// leave takes the key from l.
func (k *sharedKey) leave(l *lease, revoke bool) {
	l.shared, l.mr = nil, nil
	k.set.mu.Lock()
	k.users--
	k.revoking = k.revoking || revoke
	if k.users > 0 {
		k.set.mu.Unlock()
		return
	}
	delete(k.set.keys, l.rail)
	if !k.revoking {
		k.holder.release() // under the lock, so that the next piece finds the key free
		k.set.mu.Unlock()
		return
	}
	k.set.mu.Unlock()
	k.err = k.holder.revoke()
	k.holder.release()
	close(k.released)
}

func (k *sharedKey) revoke(l *lease) error {
	k.leave(l, true)
	<-k.released
	return k.err
}
