package client

import (
	"net/http"
	"strings"
	"sync"
	"testing"
)

func TestAnOverloadedNodeIsRetriedOnlyWithoutAHealthyOne(t *testing.T) {
	busy := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(replyHeader, "501")
		refuse(http.StatusServiceUnavailable, "SlowDown")(w, r)
	}
	for _, test := range []struct {
		name, operation string
		rdma            bool
		nodes           string // each node's answers in turn: busy (b) or success (s); - is down
		order, want     string // the nodes that got requests, and the result of summarize
	}{
		{"HTTP", "put", false, "b s", "01", "done at"},
		{"RDMA", "put", true, "b s", "01", "done at"},
		{"read", "get", true, "b s", "01", "done at"},
		{"the last node is retried", "get", false, "b bs", "011", "done at"},
		{"the other node is down", "put", true, "bbs -", "000", "done ta"},
		{"all are overloaded", "get", false, "b b b b b b", "011234", "unknown ttttt-"},
		{"Head moves on", "head", false, "b s", "01", "done at"},
		{"Head retries", "head", false, "bs", "00", "done t"},
	} {
		t.Run(test.name, func(t *testing.T) {
			var mu sync.Mutex
			var order []byte
			nodes := strings.Fields(test.nodes)
			handlers := make([]http.HandlerFunc, len(nodes))
			for i, answers := range nodes {
				if answers == "-" {
					continue
				}
				handlers[i] = func(w http.ResponseWriter, r *http.Request) {
					mu.Lock()
					defer mu.Unlock()
					order = append(order, '0'+byte(i))
					if answers == "s" {
						succeed(w, r)
						return
					}
					answers = strings.TrimPrefix(answers, "b")
					busy(w, r)
				}
			}
			c := clientOf(t, Config{HTTPOnly: !test.rdma, Retries: 1}, handlers...)
			err := runOperation(t, c, test.operation)
			mu.Lock()
			defer mu.Unlock()
			if got := summarize(c, err); got != test.want || string(order) != test.order {
				t.Errorf("got %q from nodes %s, expected %q from %s: %v", got, order, test.want, test.order, err)
			}
		})
	}
}

func TestAnOverloadedNodeIsNotLeftForAnAvoidedOne(t *testing.T) {
	busyOnce := &scriptedServer{reasons: []string{"busy"}}
	c := clientOf(t, Config{HTTPOnly: true, Retries: 1}, busyOnce.ServeHTTP, succeed)
	c.nodes.avoid(c.nodes.all()[1])
	must(t, runOperation(t, c, "put"))
	if n := c.Nodes(); n[0].Requests != 1 || n[1].Requests != 0 {
		t.Errorf("%+v", n)
	}
}
