package loadgen

import (
	"testing"
	"time"
)

func TestOnceReadsEachObjectOnce(t *testing.T) {
	f, cfg := start(t)
	cfg.Once = true
	cfg.Keep = true
	cfg.Duration = time.Minute
	if res, err := Run(t.Context(), cfg); err != nil || res.Errors > 0 || res.Ops != int64(cfg.Objects) {
		t.Fatalf("got %+v, %v; want %d reads", res, err, cfg.Objects)
	}

	// With only one object left, a pass that visits every key succeeds exactly once.
	f.mu.Lock()
	for key := range f.objects {
		if len(f.objects) > 1 {
			delete(f.objects, key)
		}
	}
	f.mu.Unlock()
	cfg.NoPrepare, cfg.Verify = true, false
	if res, err := Run(t.Context(), cfg); err != nil || res.Bytes != cfg.Size || res.Errors != int64(cfg.Objects-1) {
		t.Errorf("got %+v, %v; want one successful read", res, err)
	}
}

func TestOnceWritesEachObjectOnce(t *testing.T) {
	f, cfg := start(t)
	cfg.Op, cfg.Duration = "put", 20*time.Second
	cfg.Once, cfg.Keep = true, true
	res, err := Run(t.Context(), cfg)
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil || res.Ops != int64(cfg.Objects) || len(f.objects) != cfg.Objects {
		t.Errorf("got %+v, %v and %d objects; want %d writes", res, err, len(f.objects), cfg.Objects)
	}
	cfg.Objects = 0
	if cfg.Validate() == nil {
		t.Error("accepted without a number of objects")
	}
}

func TestOnceIsRefusedForOtherOperations(t *testing.T) {
	_, cfg := start(t)
	cfg.Once, cfg.Op = true, "mixed"
	if cfg.Validate() == nil {
		t.Error("accepted")
	}
}
