package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"objstore/cmd/objstore/devcluster"
)

func TestInvalidFlagsAreRefused(t *testing.T) {
	for _, args := range []string{"-small 5 -large 5", "-size 2MiB", "-requests 9", "-ops delete"} {
		if _, err := parseFlags(strings.Fields(args)); err == nil {
			t.Errorf("%s was accepted", args)
		}
	}
}

func TestRequestsAddressTheLoadedObjectsAndFailuresStopTheRun(t *testing.T) {
	var stored sync.Map
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			stored.Store(r.URL.Path, true)
		} else if _, ok := stored.Load(r.URL.Path); !ok {
			http.NotFound(w, r)
		}
	}))
	defer server.Close()
	c := &cluster{bodies: newBodies(10), state: &devcluster.State{Nodes: []devcluster.NodeState{{S3: server.URL}}}}
	for _, op := range []string{"put", "overwrite", "get"} {
		if err := c.send(context.Background(), op, 100); err != nil {
			t.Fatalf("%s: %v", op, err)
		}
		c.objects = 100
	}
	keys := 0
	for range stored.Range {
		keys++
	}
	if keys != 100 {
		t.Errorf("%d keys were written, want 100", keys)
	}
	c.objects = 10_000
	if err := c.send(context.Background(), "get", 100); err == nil || !strings.Contains(err.Error(), "404") {
		t.Errorf("reading absent objects: got %v, want a 404", err)
	}
}
