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

func TestFlagsThatDoNotFitTheScalePresetAreRefused(t *testing.T) {
	for args, want := range map[string]string{
		"-preset scale -small 5 -large 5": "less than",
		"-preset scale -size 2MiB":        "at most 1MiB",
		"-preset scale -requests 9":       "-requests",
		"-preset scale -ops delete":       "does not measure delete",
		"-preset scale -runs 2":           "does not use -runs",
		"-keep":                           "-keep needs -preset scale",
		"-preset large -nodes 4":          "-nodes needs -preset scale",
		"-ops overwrite":                  "overwrite needs -preset scale",
	} {
		if _, err := parseFlags(strings.Fields(args)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", args, err, want)
		}
	}
}

func TestTheScalePresetHasItsOwnOperations(t *testing.T) {
	for args, want := range map[string]string{
		"-preset scale":                          "get,list,put,overwrite",
		"-ops overwrite,get -keep -preset scale": "overwrite,get",
	} {
		o, err := parseFlags(strings.Fields(args))
		if err != nil || strings.Join(o.ops, ",") != want {
			t.Errorf("%s: got %+v, %v, want %s", args, o, err, want)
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
	c := &scaleBucket{bodies: newBodies(10), State: &devcluster.State{Nodes: []devcluster.NodeState{{S3: server.URL}}}}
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
