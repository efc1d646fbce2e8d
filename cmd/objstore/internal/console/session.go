package console

import (
	"crypto/rand"
	"crypto/sha256"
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
		byID map[sessionID]*session
	}
}

func newSessionTable() *sessionTable {
	t := &sessionTable{}
	t.mu.byID = map[sessionID]*session{}
	return t
}

// start adds a session and returns its cookie value. At a limit, the user with the most
// sessions loses its oldest.
func (t *sessionTable) start(who *iam.Identity, now time.Time) string {
	cookie := rand.Text()
	added := &session{id: sha256.Sum256([]byte(cookie)), who: who, csrfToken: rand.Text(), expires: now.Add(sessionLifetime)}
	t.mu.Lock()
	defer t.mu.Unlock()
	counts, most := map[string]int{who.ID: 1}, 1
	for id, s := range t.mu.byID {
		if !now.Before(s.expires) {
			delete(t.mu.byID, id)
			continue
		}
		counts[s.who.ID]++
		most = max(most, counts[s.who.ID])
	}
	if most > maxUserSessions || len(t.mu.byID) >= maxSessions {
		var oldest *session
		for _, s := range t.mu.byID {
			if counts[s.who.ID] == most {
				oldest = older(oldest, s)
			}
		}
		delete(t.mu.byID, oldest.id)
	}
	t.mu.byID[added.id] = added
	return cookie
}

func older(a, b *session) *session {
	if a == nil || b.expires.Before(a.expires) {
		return b
	}
	return a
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
	delete(t.mu.byID, sha256.Sum256([]byte(cookie)))
}
