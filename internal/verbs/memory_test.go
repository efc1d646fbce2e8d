package verbs

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"objstore/internal/oerr"
)

func TestMemoryIsAlignedZeroedAndPresent(t *testing.T) {
	for _, cfg := range []MemoryConfig{
		{Size: 1, NUMANode: -1}, {Size: MemoryAlign + 1, NUMANode: -1}, {Size: MemoryAlign, NUMANode: 0}, {Size: MemoryAlign, NUMANode: -1, HugeTLB: true},
	} {
		t.Run(fmt.Sprintf("%+v", cfg), func(t *testing.T) {
			m := must(NewMemory(cfg))(t)
			closeLater(t, m)
			t.Log(m.Backing(), " bound ", m.Bound())
			if m.base%MemoryAlign != 0 || m.Len()%MemoryAlign != 0 || m.Len() < cfg.Size || m.Len() >= cfg.Size+MemoryAlign {
				t.Errorf("%d bytes at %#x", m.Len(), m.base)
			}
			resident := make([]byte, m.Len()/os.Getpagesize())
			check(t, mincore(m.base, m.Len(), resident))
			for i, r := range resident {
				if r&1 == 0 {
					t.Fatalf("page %d is not present", i)
				}
			}
			for i, b := range m.Bytes() {
				if b != 0 {
					t.Fatalf("byte %d is %d", i, b)
				}
			}
			m.Bytes()[m.Len()-1] = 1
			check(t, m.Close())
		})
	}
}

func TestMemoryIsNotInheritedByChildren(t *testing.T) {
	m := must(NewMemory(MemoryConfig{Size: 1, NUMANode: -1}))(t)
	closeLater(t, m)
	smaps := string(must(os.ReadFile("/proc/self/smaps"))(t))
	start := fmt.Sprintf("\n%x-", m.base)
	_, rest, found := strings.Cut(smaps, start)
	if !found {
		t.Fatalf("no mapping starts at %#x", m.base)
	}
	_, flags, _ := strings.Cut(rest, "VmFlags:")
	flags, _, _ = strings.Cut(flags, "\n")
	if !strings.Contains(flags, " dc ") {
		t.Errorf("flags %q, expected dc (do not copy)", flags)
	}
	if transparentEnabled("/sys") && !strings.Contains(flags, " hg") {
		t.Errorf("flags %q, expected hg (huge pages wanted)", flags)
	}
}

func TestMemoryBindsToItsNode(t *testing.T) {
	m := must(NewMemory(MemoryConfig{Size: 1, NUMANode: 0}))(t)
	closeLater(t, m)
	if _, err := os.Stat("/sys/devices/system/node/node0"); err != nil {
		t.Skip(err)
	}
	if !m.Bound() {
		t.Skip("this kernel or its sandbox refuses mbind")
	}
	maps := string(must(os.ReadFile("/proc/self/numa_maps"))(t))
	_, rest, found := strings.Cut(maps, fmt.Sprintf("%x ", m.base))
	if !found || !strings.HasPrefix(rest, "prefer:0") {
		t.Errorf("the policy at %#x is %.20q, expected prefer:0", m.base, rest)
	}
	if other := must(NewMemory(MemoryConfig{Size: 1, NUMANode: maxNodes}))(t); other.Bound() {
		t.Errorf("bound to a node that cannot be named")
	} else {
		check(t, other.Close())
	}
}

func TestMemoryRefusesSizesThatMakeNoSense(t *testing.T) {
	for _, size := range []int{0, -1, 1 << 60} {
		if m, err := NewMemory(MemoryConfig{Size: size, NUMANode: -1}); !oerr.Is(err, oerr.InvalidArgument) {
			t.Errorf("%d bytes: %v, %v", size, m, err)
		}
	}
	if m, err := NewMemory(MemoryConfig{Size: 1 << 46, NUMANode: -1}); !oerr.Is(err, oerr.Unavailable) || !errors.Is(err, unix.ENOMEM) {
		t.Errorf("64 TiB: %v, %v", m, err)
	}
}

func TestMemoryIsClosedOnceAndAfterItsRegions(t *testing.T) {
	m := must(NewMemory(MemoryConfig{Size: 1, NUMANode: -1}))(t)
	check(t, m.node.enter("test", nounMR))
	if err := m.Close(); !errors.Is(err, ErrChildren) || !strings.Contains(err.Error(), "1 memory regions") {
		t.Errorf("closing with a region left: %v", err)
	}
	m.node.leave(nounMR)
	check(t, m.Close())
	check(t, m.Close())
	if err := m.node.enter("test", nounMR); !errors.Is(err, ErrClosed) {
		t.Errorf("registering closed memory: %v", err)
	}
}
