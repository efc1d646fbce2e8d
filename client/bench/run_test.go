package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"objstore/client"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// server keeps objects; puts is told of a PUT.
type server struct {
	mu      sync.Mutex
	objects map[string][]byte
	puts    chan struct{}
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch r.Method {
	case http.MethodPut:
		w.Header().Set("ETag", `"stored"`)
		s.objects[r.URL.Path] = body
		select {
		case s.puts <- struct{}{}:
		default:
		}
	case http.MethodDelete:
		delete(s.objects, r.URL.Path)
	case http.MethodHead:
		if _, exists := s.objects[r.URL.Path]; !exists {
			w.WriteHeader(http.StatusNotFound)
		}
	case http.MethodGet:
		w.Write(s.objects[r.URL.Path])
	}
}

func start(t *testing.T) (*server, Config) {
	s := &server{objects: map[string][]byte{}, puts: make(chan struct{}, 1)}
	h := httptest.NewServer(s)
	t.Cleanup(h.Close)
	return s, Config{Client: client.Config{AccessKey: "a", SecretKey: "b"}, Endpoints: []string{h.URL}, Bucket: "bucket", Prefix: "p/", Op: Put, Sizes: []int64{1000},
		Via: []string{HTTP}, Concurrency: 2, Count: 10, Rounds: 2, Memory: 1 << 20}
}

func TestARunThatIsCancelledEndsAndCleansUp(t *testing.T) {
	s, cfg := start(t)
	cfg.Count, cfg.Duration = 0, time.Hour
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	seen := make(chan struct{})
	cfg.Slice = func(_ Slice, begins bool) {
		if begins {
			go func() {
				defer close(seen)
				<-s.puts // the bucket or an object
				cancel()
			}()
		}
	}
	rep, err := Run(ctx, cfg)
	<-seen
	if !errors.Is(err, context.Canceled) || len(rep.Rows) != 1 || rep.Rows[0].Errors != 0 {
		t.Errorf("%+v, %v", rep, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for key := range s.objects {
		if key != "/bucket" {
			t.Errorf("%s was left", key)
		}
	}
}

func TestSlicesTakeTurnsAndTurnAround(t *testing.T) {
	cells := []*cell{newCell(Put, 1, HTTP), newCell(Put, 1, RDMA)}
	if even, odd := inTurn(cells, 2), inTurn(cells, 3); even[0].via != HTTP || odd[0].via != RDMA {
		t.Errorf("rounds begin with %s and %s", even[0].via, odd[0].via)
	}
	_, cfg := start(t)
	cfg.Sizes, cfg.Rounds, cfg.Count = []int64{10, 1000}, 3, 6
	var got []Slice
	cfg.Slice = func(s Slice, begins bool) {
		if begins {
			got = append(got, s)
		}
	}
	rep, err := Run(t.Context(), cfg)
	if err != nil || len(rep.Rows) != 2 || rep.Rows[0].Ops != 6 || rep.Rows[1].Bytes != 6000 {
		t.Fatalf("%+v, %v", rep, err)
	}
	if len(got) != 6 || got[0] != (Slice{10, HTTP, 0}) || got[5] != (Slice{1000, HTTP, 2}) {
		t.Errorf("%v", got)
	}
}

func TestWithoutAnAdapterARunOverRDMASaysSo(t *testing.T) {
	s, cfg := start(t)
	cfg.Via, cfg.Client.Device = []string{HTTP, RDMA}, "nosuch0"
	rep, err := Run(t.Context(), cfg)
	if err == nil || len(rep.Rows) != 0 || len(s.puts) != 0 {
		t.Fatalf("%+v, %v; sent a PUT: %t", rep, err, len(s.puts) != 0)
	}
	cfg.Client.Endpoint = cfg.Endpoints[0]
	c, openErr := client.New(cfg.Client)
	if openErr != nil {
		t.Fatal(openErr)
	}
	defer c.Close()
	// The cause depends on whether this machine has libibverbs.
	if want := fmt.Sprint("(--via http measures HTTP alone): ", c.NoRDMA()); !strings.HasSuffix(err.Error(), want) {
		t.Errorf("got %q, want it to end with %q", err, want)
	}
}
