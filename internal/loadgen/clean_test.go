package loadgen

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// intercept puts a handler before the store. It reports whether it has answered the request.
func intercept(t *testing.T, f *fakeS3, cfg *Config, answer func(http.ResponseWriter, *http.Request) bool) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !answer(w, r) {
			f.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(s.Close)
	cfg.Endpoints = []string{s.URL}
}

func TestAnInterruptedRunCleansUp(t *testing.T) {
	for _, op := range []string{"put", "get", "mixed"} {
		t.Run(op, func(t *testing.T) {
			f, cfg := start(t)
			cfg.Op, cfg.Duration = op, time.Hour
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			var puts atomic.Int64
			intercept(t, f, &cfg, func(_ http.ResponseWriter, r *http.Request) bool {
				if r.Method == http.MethodPut && puts.Add(1) == map[string]int64{"put": 10, "get": 10, "mixed": 60}[op] {
					interrupt()
				}
				return false
			})
			if _, err := Run(ctx, cfg); !errors.Is(err, context.Canceled) || len(f.objects) > 0 {
				t.Errorf("%d objects remain: %v", len(f.objects), err)
			}
		})
	}
}

func TestAFailedPreparationIsRemovedOrNamed(t *testing.T) {
	f, cfg := start(t)
	var deletesFail atomic.Bool
	intercept(t, f, &cfg, func(w http.ResponseWriter, r *http.Request) bool {
		refuse := strings.HasSuffix(r.URL.Path, "7") && r.Method == http.MethodPut
		refuse = refuse || (deletesFail.Load() && r.Method == http.MethodDelete)
		if refuse {
			w.WriteHeader(http.StatusForbidden)
		}
		return refuse
	})
	if _, err := Run(t.Context(), cfg); err == nil || strings.Contains(err.Error(), "remain") || len(f.objects) > 0 {
		t.Errorf("%d objects remain: %v", len(f.objects), err)
	}
	deletesFail.Store(true)
	if _, err := Run(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "remain under b/p/x y/") {
		t.Error(err)
	}
}

func TestAFailedRunSparesKeptObjects(t *testing.T) {
	f, cfg := start(t)
	cfg.Keep, cfg.Verify = true, false
	if _, err := Run(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	cfg.Keep, cfg.NoPrepare = false, true
	wrongSize, tooMany := cfg, cfg
	wrongSize.Size++
	tooMany.Op, tooMany.Objects = "delete", 21
	for _, slip := range []Config{wrongSize, tooMany} {
		if _, err := Run(t.Context(), slip); err == nil || len(f.objects) != 20 {
			t.Errorf("%s: %d objects remain: %v", slip.Op, len(f.objects), err)
		}
	}
	cfg.Op = "delete"
	if _, err := Run(t.Context(), cfg); err != nil || len(f.objects) > 0 {
		t.Errorf("%d objects remain: %v", len(f.objects), err)
	}
}
