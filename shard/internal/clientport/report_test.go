package clientport

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/edge/clientwait"
)

// Each step of a history is a port, a client, one of its targets (0 is RC) and a result:
// + is an answer, - is none, < is none for an attempt from the history's start, and x is a hang-up.
func TestOnlyAFailedRetestOfALiveClientBlamesAPort(t *testing.T) {
	for _, c := range []struct {
		name, history string
		blamed        bool
	}{
		{"a rack loses power", "a17- a27- a37- a47- b17- b27- b37- b57+ a17- b57+", false},
		{"a client returns on the other port", "a17- b17+ b17+", false},
		{"it returns while old attempts still retry", "a17- b17+ a17< b17+", false},
		{"its link flaps", "a17- b17+ a17- b17- b17+ b17+ a17- b17+", false},
		{"it exits before the retest", "a17- b17+ a17- b18+", false},
		{"a process keeps restarting", "a16- b17+ a17- b18+ a18- b19+", false},
		{"a wrong key beside a right one", "a17- b18+ a17- b18+", false},
		{"a wrong key, so the client uses RC", "a17- b10+ a17- b10+", false},
		{"a killed RC process beside a live one", "a10- b10+ a10< b10+", false},
		{"an impatient client", "a17x b17+ a17x b17+", false},

		{"a silent port", "a17- b17+ a17- b17+", true},
		{"a silent port over RC", "a10- b10+ a10- b10+", true},
		{"another process retests it", "a17- b17+ a18- b17+ b18+", true},
		{"two silent ports of three", "a17- c17- b17+ a17- c17- b17+", true},
		{"a silent port after an outage of the client", "a17- b17- b17+ a17- b17+ a17- b17+", true},
	} {
		synctest.Test(t, func(t *testing.T) {
			logged := false
			h, start := NewHealth(0, func(PathEvent) { logged = true }), time.Now()
			h.ends(pathOf("a", 1), 7, nil)
			for step := range strings.FieldsSeq(c.history) {
				<-time.After(time.Second)
				path, number := pathOf(step[:1], int(step[1]-'0')), uint32(step[2]-'0')
				switch step[3] {
				case '+':
					h.ends(path, number, nil)
				case '-':
					h.ends(path, number, noAnswer)
				case '<':
					h.Failed(path, number, start)
				case 'x':
					ctx, hangUp := context.WithCancel(t.Context())
					time.AfterFunc(stallTime, hangUp)
					_ = h.Attempt(ctx, path, number, func() error {
						<-ctx.Done()
						return clientwait.Stopped(ctx)
					})
				}
			}
			if r := h.Report("a"); r.Silent != c.blamed || (r.Broken > 0) != c.blamed || logged != c.blamed {
				t.Errorf("%s: %+v, logged: %t", c.name, r, logged)
			}
		})
	}
}

func TestAClientThatAPortHasNeverReachedDoesNotMakeItSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := NewHealth(0, nil)
		breakPath := func(client int) {
			for range 2 {
				<-time.After(time.Second)
				h.ends(pathOf("a", client), 7, noAnswer)
				h.ends(pathOf("b", client), 7, nil)
			}
		}
		h.ends(pathOf("a", 1), 7, nil)
		for client := 2; client <= 5; client++ { // a rack whose hosts all lack the route
			breakPath(client)
		}
		if r := h.Report("a"); r.Silent || r.Broken != 4 {
			t.Errorf("%+v, expected four broken paths on a port that is not silent", r)
		}
		breakPath(1)
		if r := h.Report("a"); !r.Silent {
			t.Errorf("%+v after the port has lost a client that it had reached", r)
		}
	})
}

func TestTheReachedClientsAreBoundedAndIncludeTheNewest(t *testing.T) {
	reached := reachedClients{}
	for lid := range uint16(2 * maxReached) {
		client := Client{LID: lid}
		reached.add(client)
		if !reached[client] || len(reached) != min(int(lid)+1, maxReached) {
			t.Fatalf("%d clients after adding %v, which is present: %t", len(reached), client, reached[client])
		}
	}
}
