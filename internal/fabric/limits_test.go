package fabric

import (
	"math"
	"testing"
)

// TestAPoolOfAnySizeDoesNotFitByWrapping: sizes come from the command line and from agents.
func TestAPoolOfAnySizeDoesNotFitByWrapping(t *testing.T) {
	const limited = "proc/self/limits = Max locked memory 8388608 8388608 bytes\\nMax open files 1048576 1048576 files"
	for _, pool := range []int64{1 << 62, 1 << 63 / 2, math.MaxInt64, math.MaxInt64 - 1, MaxPool} {
		h := edited(t, "mlx5", "", limited).host(t.Context())
		for range 3 { // four rails: four times 2^62 is 0
			h.Device = append(h.Device, h.Device[0])
		}
		opt := DefaultOptions()
		opt.Pool = pool
		r := JudgeHost(h, opt)
		if !has(r, "limit.memlock", Fail) || !has(r, "memory.huge-pages", Warn) {
			t.Errorf("%d bytes:\n%s", pool, table(t, r, true))
		}
	}
}

func TestALimitThatMayNotCountIsUNKNOWN(t *testing.T) {
	h := edited(t, "mlx5", "", "proc/self/limits = Max locked memory 8388608 8388608 bytes\\nMax open files 1048576 1048576 files\nproc/self/status ! EACCES").host(t.Context())
	if r := JudgeHost(h, DefaultOptions()); !has(r, "limit.memlock", Unknown) {
		t.Errorf("\n%s", table(t, r, true))
	}
}

func TestOnlyAnExplicitPoolMustFitTheMemlockLimit(t *testing.T) {
	for size, want := range map[string]Verdict{"auto": Warn, "512MiB": Fail} {
		f := edited(t, "mlx5", "", "proc/self/limits = Max locked memory 268435456 268435456 bytes")
		f.environ = []string{"OBJ_RDMA_POOL_BYTES=" + size}
		if r := JudgeHost(f.host(t.Context()), f.opt); !has(r, "limit.memlock", want) {
			t.Errorf("%s: want %s:\n%s", size, want, table(t, r, false))
		}
	}
}
