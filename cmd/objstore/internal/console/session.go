package console

import (
	"crypto/rand"
	"crypto/sha256"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"objstore/internal/iam"
)

const (
	sessionLifetime = 12 * time.Hour
	maxSessions     = 4096
	maxUserSessions = 32 // so that one user cannot push out the others
	maxNoticeBytes  = 2 << 10
)

// session is one sign-in. It is never written to disk.
type session struct {
	id        sessionID
	who       *iam.Identity // at sign-in
	csrfToken string
	expires   time.Time
	notice    atomic.Pointer[string]
}

// sessionID is the hash of a cookie's value. Looking it up therefore reveals nothing through timing.
type sessionID [sha256.Size]byte

func (s *session) swapNotice(notice string) string {
	if len(notice) > maxNoticeBytes {
		notice = strings.ToValidUTF8(notice[:maxNoticeBytes], "") + "…"
	}
	if old := s.notice.Swap(&notice); old != nil {
		return *old
	}
	return ""
}

type sessionTable struct {
	mu struct {
		sync.Mutex
		byID   map[sessionID]*session
		byUser map[string][]*session // oldest first; none is empty
	}
}

func newSessionTable() *sessionTable {
	t := &sessionTable{}
	t.mu.byID, t.mu.byUser = map[sessionID]*session{}, map[string][]*session{}
	return t
}

// start adds a session and returns its cookie value. At a limit, another session ends.
func (t *sessionTable) start(who *iam.Identity, now time.Time) string {
	cookie := rand.Text()
	added := &session{id: sha256.Sum256([]byte(cookie)), who: who, csrfToken: rand.Text(), expires: now.Add(sessionLifetime)}
	t.mu.Lock()
	defer t.mu.Unlock()
	if own := t.mu.byUser[who.ID]; len(own) >= maxUserSessions {
		t.removeLocked(own[0])
	} else if len(t.mu.byID) >= maxSessions {
		t.removeLocked(t.victimLocked(now))
	}
	t.mu.byID[added.id], t.mu.byUser[who.ID] = added, append(t.mu.byUser[who.ID], added)
	return cookie
}

// victimLocked returns an expired session, or else the oldest of the users who have the most.
func (t *sessionTable) victimLocked(now time.Time) *session {
	var most []*session
	for _, own := range t.mu.byUser {
		if !now.Before(own[0].expires) {
			return own[0]
		}
		if len(own) > len(most) || len(own) == len(most) && own[0].expires.Before(most[0].expires) {
			most = own
		}
	}
	return most[0]
}

func (t *sessionTable) removeLocked(s *session) {
	delete(t.mu.byID, s.id)
	own := slices.DeleteFunc(t.mu.byUser[s.who.ID], func(other *session) bool { return other == s })
	if t.mu.byUser[s.who.ID] = own; len(own) == 0 {
		delete(t.mu.byUser, s.who.ID)
	}
}

// find returns the session of a cookie value, or nil.
func (t *sessionTable) find(cookie string, now time.Time) *session {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.mu.byID[sha256.Sum256([]byte(cookie))]; s != nil && now.Before(s.expires) {
		return s
	}
	return nil
}

func (t *sessionTable) end(cookie string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.mu.byID[sha256.Sum256([]byte(cookie))]; s != nil {
		t.removeLocked(s)
	}
}
