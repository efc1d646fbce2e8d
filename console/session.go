package console

import (
	"crypto/rand"
	"crypto/sha256"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"objstore/iam"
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
	token     string        // of a role's session; "" for an access key
	person    string        // the provider's name for who.Subject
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
		byUser map[string][]*session // by owner, oldest first; none is empty
	}
}

func newSessionTable() *sessionTable {
	t := &sessionTable{}
	t.mu.byID, t.mu.byUser = map[sessionID]*session{}, map[string][]*session{}
	return t
}

// owner is whose limit the session counts against. Many people can share the user of a role.
func (s *session) owner() string {
	if s.who.Role != "" {
		return "subject " + s.who.Subject
	}
	return s.who.ID
}

// start adds the session of an access key.
func (t *sessionTable) start(who *iam.Identity, now time.Time) string {
	return t.add(&session{who: who, expires: now.Add(sessionLifetime)}, now)
}

// add completes and stores a session, and returns its cookie value. At a limit, another session ends.
func (t *sessionTable) add(added *session, now time.Time) string {
	cookie, owner := rand.Text(), added.owner()
	added.id, added.csrfToken = sha256.Sum256([]byte(cookie)), rand.Text()
	t.mu.Lock()
	defer t.mu.Unlock()
	if own := t.mu.byUser[owner]; len(own) >= maxUserSessions {
		t.removeLocked(own[0])
	} else if len(t.mu.byID) >= maxSessions {
		t.removeLocked(t.victimLocked(now))
	}
	t.mu.byID[added.id], t.mu.byUser[owner] = added, append(t.mu.byUser[owner], added)
	return cookie
}

// victimLocked returns an expired session, or else the oldest of the users who have the most.
func (t *sessionTable) victimLocked(now time.Time) *session {
	var most []*session
	for _, own := range t.mu.byUser {
		if !now.Before(own[0].expires) {
			return own[0]
		}
		if len(own) > len(most) || (len(own) == len(most) && own[0].expires.Before(most[0].expires)) {
			most = own
		}
	}
	return most[0]
}

func (t *sessionTable) removeLocked(s *session) {
	delete(t.mu.byID, s.id)
	own := slices.DeleteFunc(t.mu.byUser[s.owner()], func(other *session) bool { return other == s })
	t.mu.byUser[s.owner()] = own
	if len(own) == 0 {
		delete(t.mu.byUser, s.owner())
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
