package console

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"objstore/iam"
	"objstore/iam/policy"
)

//test:race-soak
func TestSessionsAreBoundedForEachUserAndInAll(t *testing.T) {
	table, now := newSessionTable(), time.Now()
	start := func(user string) string {
		now = now.Add(time.Millisecond)
		return table.start(&iam.Identity{Principal: policy.Principal{ID: user}}, now)
	}
	alice, bob := start("alice"), start("bob")
	for range maxSessions {
		start("bob")
	}
	if table.find(alice, now) == nil || table.find(bob, now) != nil || len(table.mu.byID) != 1+maxUserSessions {
		t.Errorf("after many sign-ins of one user, %d sessions exist, or the wrong ones", len(table.mu.byID))
	}
	for i := range maxSessions {
		start(fmt.Sprint("team", i/maxUserSessions))
	}
	if table.find(alice, now) == nil {
		t.Error("users with many sessions pushed out a user's only one")
	}
	for i := range maxSessions {
		start(fmt.Sprint(i))
	}
	if table.find(alice, now) != nil || len(table.mu.byID) != maxSessions {
		t.Errorf("after many users, %d sessions exist, or the oldest still does", len(table.mu.byID))
	}
}

func TestManyAddressesGetNoMoreAttempts(t *testing.T) {
	for name, c := range map[string]struct {
		first string
		want  int
	}{"IPv4": {"10.0.0.0", maxClients + failureBurst}, "one IPv6 network": {"2001:db8::", failureBurst}} {
		l := newLimiter()
		now := time.Now()
		addr := netip.MustParseAddr(c.first)
		allowed := 0
		for range maxClients + 100 {
			if wait := l.admit(addr, "alice", true, now); wait == 0 {
				allowed++
			}
			addr = addr.Next()
		}
		if allowed != c.want || len(l.mu.recovered) > maxClients+1 {
			t.Errorf("%s: %d attempts were allowed, want %d; %d clients are tracked", name, allowed, c.want, len(l.mu.recovered))
		}
		if wait := l.admit(addr, "bob", false, now); wait != 0 {
			t.Errorf("%s: another user must wait %s", name, wait)
		}
		if wait := l.admit(addr, "alice", true, now.Add(failureInterval)); wait != 0 {
			t.Errorf("%s: one interval later, a client must wait %s", name, wait)
		}
	}
}
