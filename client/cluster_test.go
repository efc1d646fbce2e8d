package client

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"objstore/internal/test/testwait"
)

// site stands in for a node. Its state is the cluster's ID, or "" as in release 0.6, or "down", "silent" or "proxy".
type site struct {
	url              string
	state            atomic.Value
	checks, requests atomic.Int32
}

func (s *site) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !strings.HasPrefix(r.URL.Path, "/-/") {
		s.requests.Add(1)
		return
	}
	s.checks.Add(1)
	switch state, _ := s.state.Load().(string); state {
	case "down":
		hangUp(w, r)
	case "silent":
		<-r.Context().Done()
	case "proxy":
		w.WriteHeader(http.StatusServiceUnavailable)
	case "":
	default:
		w.Header().Set(clusterHeader, state)
	}
}

// clientOfSites returns a client whose ClusterURL is the first site, unless its state is "none". The others are its nodes.
func clientOfSites(t *testing.T, states ...string) (*Client, []*site) {
	t.Helper()
	cfg := Config{AccessKey: "a", SecretKey: "b", HTTPOnly: true}
	var sites []*site
	for i, state := range states {
		s := &site{}
		s.state.Store(state)
		server := httptest.NewServer(s)
		t.Cleanup(server.Close)
		s.url, sites = server.URL, append(sites, s)
		if i > 0 {
			cfg.Endpoint += s.url + ","
		} else if state != "none" {
			cfg.ClusterURL = s.url
		}
	}
	c, err := New(cfg)
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	c.nodes.mu.next, c.nodes.timing = 0, healthTiming{time.Hour, time.Hour, time.Hour, time.Hour, time.Hour}
	return c, sites
}

func TestTwoClustersGetNoRequestUntilTheyAreOne(t *testing.T) {
	for _, states := range [][]string{{"dr", "main"}, {"dr", "", "main"}, {"none", "dr", "main"}, {"down", "down", "dr", "main"}} {
		c, sites := clientOfSites(t, states...)
		wrong, right := sites[slices.Index(states, "dr")], sites[len(sites)-1]
		for _, name := range []string{"put", "delete", "get"} {
			err := runOperation(t, c, name)
			both := fmt.Sprintf(`%s is in "dr", but %s is in "main"`, wrong.url, right.url)
			if !errors.Is(err, ErrClusterMismatch) || IsOutcomeUnknown(err) || !strings.Contains(err.Error(), both) {
				t.Errorf("%q, %s: %v", states, name, err)
			}
		}
		if slices.ContainsFunc(sites, func(s *site) bool { return s.requests.Load() > 0 }) {
			t.Errorf("%q: a request was sent", states)
		}
		wrong.state.Store("main")
		must(t, runOperation(t, c, "head"))
	}
}

func TestOneClusterCostsOneCheckForEachEndpoint(t *testing.T) {
	for _, states := range [][]string{{"main", "main", "main"}, {"", "main", ""}, {"down", "main", "main"}} {
		c, sites := clientOfSites(t, states...)
		for range 4 {
			must(t, runOperation(t, c, "head"))
		}
		for i, s := range sites {
			if checks, requests := s.checks.Load(), s.requests.Load(); checks != 1 || requests != int32(min(i, 1)*2) {
				t.Errorf("%q: site %d got %d checks and %d requests", states, i, checks, requests)
			}
		}
	}
}

func TestALoneURLMayChangeClusters(t *testing.T) {
	c, sites := clientOfSites(t, "none", "main")
	for _, cluster := range []string{"main", "dr"} {
		sites[1].state.Store(cluster)
		must(t, runOperation(t, c, "head"))
	}
	if checks := sites[1].checks.Load(); checks != 0 {
		t.Errorf("%d checks, expected none", checks)
	}
}

func TestANodeThatAnswersLateIsComparedThen(t *testing.T) {
	for _, state := range []string{"down", "silent", "proxy"} {
		c, sites := clientOfSites(t, "none", "main", state)
		if state == "silent" {
			c.nodes.timing.surveyTimeout = time.Millisecond
		}
		must(t, runOperation(t, c, "head"))
		c.nodes.timing.surveyTimeout = time.Hour
		late := sites[2]
		late.state.Store("dr")
		if err := runOperation(t, c, "head"); !errors.Is(err, ErrClusterMismatch) || late.requests.Load() > 0 {
			t.Errorf("%s: sent %d requests, and returned %v", state, late.requests.Load(), err)
		}
		late.state.Store("main")
		must(t, errors.Join(runOperation(t, c, "head"), runOperation(t, c, "head")))
		if late.requests.Load() != 1 {
			t.Errorf("%s: the corrected node got %d of 2 requests", state, late.requests.Load())
		}
	}
}

func TestANodeThatStatesNothingYetIsLeftForAnother(t *testing.T) {
	for _, state := range []string{"down", "proxy"} {
		c, sites := clientOfSites(t, "none", state, "main")
		must(t, runOperation(t, c, "delete"))
		if sites[1].requests.Load() != 0 {
			t.Errorf("%s: the node got the request", state)
		}
	}
}

func TestAClusterURLThatAnswersLateIsComparedThen(t *testing.T) {
	c, sites := clientOfSites(t, "down", "main")
	must(t, runOperation(t, c, "head"))
	sites[0].state.Store("dr")
	c.nodes.mu.Lock()
	c.nodes.mu.clusters.referenceAt = c.nodes.mu.clusters.referenceAt.Add(-resolveEvery)
	c.nodes.mu.Unlock()
	testwait.Until(t, "a call is refused", func() bool { return errors.Is(runOperation(t, c, "head"), ErrClusterMismatch) })
}
