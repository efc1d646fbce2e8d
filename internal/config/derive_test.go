package config

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const internodeOn = "OBJ_RDMA_INTERNODE=on"

// server is a machine without a memlock limit and with one single-port adapter for each rate.
func server(memoryBytes int64, cores, drives int, gbps ...int64) Machine {
	m := Machine{MemoryBytes: memoryBytes, MemlockBytes: Unlimited, Cores: cores, Drives: drives}
	for i, rate := range gbps {
		m.Links = append(m.Links, Link{Device: fmt.Sprint("mlx5_", i), Port: 1, Mbps: rate * 1000})
	}
	return m
}

func withMemlock(m Machine, bytes int64) Machine {
	m.MemlockBytes = bytes
	return m
}

func withAvailable(m Machine, bytes int64) Machine {
	m.AvailableBytes = bytes
	return m
}

func derive(t *testing.T, m Machine, env ...string) *Settings {
	t.Helper()
	s, err := Load(env)
	if err != nil {
		t.Fatal(err)
	}
	return s.Derive(m)
}

func rowOf(s *Settings, name string) Row {
	rows := s.Rows()
	return rows[slices.IndexFunc(rows, func(r Row) bool { return r.Name == name })]
}

func TestDerivedSizes(t *testing.T) {
	large := server(512*gib, 64, 12, 200, 200)
	mixed := server(512*gib, 64, 12, 25, 400)
	mixed.Links[1].InfiniBand = true
	for _, c := range []struct {
		name               string
		machine            Machine
		env, want, warning string
	}{
		{"two cores get the base sizes", server(4*gib, 2, 1), "",
			"OBJ_PUT_BUFFER_BYTES=192MiB OBJ_GET_BUFFER_BYTES=128MiB OBJ_SHARD_BUFFER_BYTES=96MiB OBJ_MAX_REQUESTS=512 OBJ_MEMORY_LIMIT_BYTES=928MiB", ""},
		{"one core pins little", server(3*gib, 1, 1, 10), internodeOn, "OBJ_RDMA_POOL_BYTES=306MiB OBJ_S3_RDMA_BUFFER_BYTES=32MiB OBJ_MAX_REQUESTS=512", ""},
		{"large server", large, internodeOn, "OBJ_PUT_BUFFER_BYTES=6GiB OBJ_RDMA_POOL_BYTES=17922MiB OBJ_REPAIR_CONCURRENCY=96 OBJ_MOVE_RATE_BYTES=auto OBJ_RDMA_INFLIGHT_BYTES=32MiB OBJ_MAX_REQUESTS=16384", ""},
		{"a sixteenth of the memory is pinned", server(32*gib, 32, 4, 200), internodeOn, "OBJ_RDMA_POOL_BYTES=1822MiB OBJ_S3_RDMA_BUFFER_BYTES=208MiB", ""},
		{"a small machine still pins the base sizes", server(4*gib, 8, 1, 100), internodeOn, "OBJ_RDMA_POOL_BYTES=562MiB OBJ_S3_RDMA_BUFFER_BYTES=64MiB", ""},
		{"a busy host pins a quarter of what is available", withAvailable(server(512*gib, 64, 4, 400), 8*gib), internodeOn, "OBJ_RDMA_POOL_BYTES=1822MiB OBJ_S3_RDMA_BUFFER_BYTES=208MiB", ""},
		{"a full host gets the smallest sizes", withAvailable(large, 1), internodeOn, "OBJ_RDMA_POOL_BYTES=178MiB OBJ_META_CACHE_BYTES=192MiB", ""},
		{"explicit buffers do not push the pool past its share", server(32*gib, 2, 1), internodeOn + " OBJ_PUT_BUFFER_BYTES=8GiB", "OBJ_RDMA_POOL_BYTES=2GiB", "shrink to fit"},
		{"an explicit pool leaves the share to staging", large, internodeOn + " OBJ_RDMA_POOL_BYTES=64GiB", "OBJ_S3_RDMA_BUFFER_BYTES=2GiB", ""},
		{"unused InfiniBand adds no rate and pins nothing", withMemlock(mixed, 272*mib), "", "OBJ_PUT_BUFFER_BYTES=384MiB OBJ_S3_RDMA_BUFFER_BYTES=128MiB", ""},
		{"trusted InfiniBand counts", mixed, "OBJ_S3_RDMA_INFINIBAND=trusted", "OBJ_PUT_BUFFER_BYTES=6GiB", ""},
		{"InfiniBand counts between nodes", mixed, internodeOn, "OBJ_PUT_BUFFER_BYTES=6GiB", ""},
		{"explicit streams size the repair buffers", large, internodeOn + " OBJ_REPAIR_CONCURRENCY=3", "OBJ_RDMA_POOL_BYTES=16434MiB", ""},
		{"drives are scarcest", server(512*gib, 64, 1, 400), "", "OBJ_PUT_BUFFER_BYTES=768MiB", ""},
		{"a port that is down adds no rate", server(512*gib, 64, 12, 25, 0), internodeOn, "OBJ_PUT_BUFFER_BYTES=384MiB OBJ_RDMA_INFLIGHT_BYTES=16MiB", ""},
		{"only named devices count", large, "OBJ_S3_RDMA_DEVICES=mlx5_1:1@10.0.0.1", "OBJ_PUT_BUFFER_BYTES=3GiB", ""},
		{"too little memory", server(256*mib, 8, 1), "", "OBJ_PUT_BUFFER_BYTES=48MiB OBJ_MAX_REQUESTS=128", "has 256MiB of memory"},
		{"staging is pinned twice per port", withMemlock(large, 1056*mib), "", "OBJ_S3_RDMA_BUFFER_BYTES=256MiB OBJ_PUT_BUFFER_BYTES=6GiB", "RLIMIT_MEMLOCK"},
		{"the pool is pinned once per rail", withMemlock(large, 1156*mib), internodeOn + " OBJ_S3_RDMA=off", "OBJ_RDMA_POOL_BYTES=562MiB OBJ_PUT_BUFFER_BYTES=192MiB", "RLIMIT_MEMLOCK"},
		{"memlock does not matter without RDMA", withMemlock(server(24*gib, 2, 1), 64*kib), "", "OBJ_PUT_BUFFER_BYTES=192MiB", ""},
		{"buffers fill an explicit pool", server(24*gib, 2, 1), internodeOn + " OBJ_RDMA_POOL_BYTES=2242MiB", "OBJ_PUT_BUFFER_BYTES=768MiB", ""},
		{"the pool holds explicit buffers", server(32*gib, 2, 1), internodeOn + " OBJ_PUT_BUFFER_BYTES=1192MiB", "OBJ_RDMA_POOL_BYTES=1562MiB", ""},
		{"explicit buffers do not push the pool past memlock", withMemlock(server(24*gib, 2, 1), gib), internodeOn + " OBJ_PUT_BUFFER_BYTES=4GiB", "OBJ_RDMA_POOL_BYTES=1008MiB", "shrink to fit"},
		{"the heap holds an explicit cache", server(24*gib, 2, 1), "OBJ_META_CACHE_BYTES=4000MiB", "OBJ_MEMORY_LIMIT_BYTES=6440MiB", ""},
		{"the cache fits an explicit heap", large, "OBJ_MEMORY_LIMIT_BYTES=2GiB", "OBJ_META_CACHE_BYTES=432MiB OBJ_MAX_REQUESTS=512 OBJ_PUT_BUFFER_BYTES=6GiB", ""},
		{"GOMEMLIMIT wins", large, "GOMEMLIMIT=2GiB", "OBJ_META_CACHE_BYTES=432MiB OBJ_MEMORY_LIMIT_BYTES=0", ""},
		{"GOMEMLIMIT off", large, "GOMEMLIMIT=off", "OBJ_META_CACHE_BYTES=24GiB OBJ_MEMORY_LIMIT_BYTES=0", ""},
		{"0 is no heap limit", large, "OBJ_MEMORY_LIMIT_BYTES=0", "OBJ_META_CACHE_BYTES=24GiB OBJ_MEMORY_LIMIT_BYTES=0", ""},
		{"auto can be spelled out", large, "OBJ_PUT_BUFFER_BYTES=Auto", "OBJ_PUT_BUFFER_BYTES=6GiB", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := derive(t, c.machine, strings.Fields(c.env)...)
			for kv := range strings.FieldsSeq(c.want) {
				if name, want, _ := strings.Cut(kv, "="); rowOf(s, name).Value != want {
					t.Errorf("%s is %s, want %s", name, rowOf(s, name).Value, want)
				}
			}
			if got := strings.Join(s.Warnings(), "\n"); !strings.Contains(got, c.warning) || (c.warning == "" && got != "") {
				t.Errorf("warnings %q, want %q", got, c.warning)
			}
		})
	}
}

func randomSize(r *rand.Rand, least int64, doublings int) int64 {
	n := least << r.IntN(doublings)
	return n + r.Int64N(n)
}

func randomMachine(r *rand.Rand) Machine {
	rates := make([]int64, r.IntN(9))
	for i := range rates {
		rates[i] = []int64{0, 10, 25, 100, 200, 400, 800}[r.IntN(7)]
	}
	m := server(randomSize(r, 256*mib, 14), int(randomSize(r, 1, 8)), int(randomSize(r, 1, 6)), rates...)
	if r.IntN(2) == 0 {
		m.MemlockBytes = randomSize(r, 8*mib, 14)
	}
	m.AvailableBytes = 1 + r.Int64N(2*m.MemoryBytes) // can exceed a cgroup's limit
	return m
}

func randomTransports(r *rand.Rand) []string {
	return slices.DeleteFunc([]string{internodeOn, "OBJ_S3_RDMA=off"}, func(string) bool { return r.IntN(2) == 0 })
}

// usage adds up a node's memory from its settings, independently of the derivation.
func usage(s *Settings, m Machine) (total, pinned int64) {
	ports := int64(len(m.Links))
	total = s.MemoryLimitBytes + 56*mib*int64(m.Drives)
	if s.RDMAInternode {
		total += s.RDMAPoolBytes
		pinned += s.RDMAPoolBytes * max(ports, 1)
	} else {
		total += s.PutBufferBytes + s.GetBufferBytes + s.ShardBufferBytes + 48*mib
	}
	if s.S3RDMA != "off" && ports > 0 {
		total += s.S3RDMABufferBytes
		pinned += s.S3RDMABufferBytes * 2 * ports
	}
	return total, pinned
}

func TestDerivedSizesFitTheMachineAndTheirBounds(t *testing.T) {
	for seed := range uint64(1000) {
		r := rand.New(rand.NewPCG(seed, 1))
		m, env := randomMachine(r), randomTransports(r)
		for _, name := range []string{"OBJ_PUT_BUFFER_BYTES", "OBJ_GET_BUFFER_BYTES", "OBJ_SHARD_BUFFER_BYTES", "OBJ_S3_RDMA_BUFFER_BYTES", "OBJ_META_CACHE_BYTES", "OBJ_RDMA_POOL_BYTES"} {
			if r.IntN(6) == 0 {
				env = append(env, name+"="+FormatSize(randomSize(r, 64*mib, 10)))
			}
		}
		s := derive(t, m, env...)
		check := func(ok bool, problem string) {
			t.Helper()
			if !ok {
				t.Fatalf("seed %d: %s: %s, %v: %v", seed, problem, m, env, sizes(s))
			}
		}

		smallest := m // gets the smallest sizes that m may get
		smallest.Cores, smallest.MemlockBytes = 0, 0
		leastTotal, leastPinned := usage(derive(t, smallest, env...), m)
		total, pinned := usage(s, m)
		check(total <= max(min(m.MemoryBytes, m.AvailableBytes)/4*3, leastTotal), "exceeds 3/4 of the memory")
		check(pinned <= max(m.MemlockBytes, leastPinned), "exceeds memlock")
		check((total <= m.MemoryBytes && pinned <= m.MemlockBytes) || len(s.Warnings()) > 0, "no warning")
		check(min(m.MemoryBytes, m.AvailableBytes) < gib || s.MaxRequests >= 512, "too few requests")

		var shown []string
		for _, row := range s.Rows() {
			shown = append(shown, row.Name+"="+row.Value)
		}
		_, err := Load(shown)
		check(err == nil, fmt.Sprint(err))
		for _, kv := range env {
			check(slices.Contains(shown, kv), "changed "+kv)
		}
	}
}

func sizes(s *Settings) []int64 {
	return []int64{s.PutBufferBytes, s.GetBufferBytes, s.ShardBufferBytes, s.S3RDMABufferBytes, s.RDMAPoolBytes,
		s.RDMAInflightBytes, s.MetaCacheBytes, int64(s.MaxRequests), s.MemoryLimitBytes}
}

// Drives and ports are left out: each one needs memory of its own.
func TestALargerMachineNeverGetsSmallerSizes(t *testing.T) {
	for seed := range uint64(2000) {
		r := rand.New(rand.NewPCG(seed, 2))
		m, env := randomMachine(r), randomTransports(r)
		before := sizes(derive(t, m, env...))
		switch r.IntN(5) {
		case 0:
			m.MemoryBytes += randomSize(r, mib, 16)
		case 1:
			m.MemlockBytes += min(randomSize(r, mib, 16), Unlimited-m.MemlockBytes)
		case 2:
			m.Cores += 1 + r.IntN(16)
		case 3:
			m.AvailableBytes += randomSize(r, mib, 16)
		default:
			for i := range m.Links {
				m.Links[i].Mbps *= 2
			}
		}
		for i, after := range sizes(derive(t, m, env...)) {
			if after < before[i] {
				t.Fatalf("seed %d: size %d fell from %d to %d on %s, %v", seed, i, before[i], after, m, env)
			}
		}
	}
}

func TestDerivedValuesAreMarked(t *testing.T) {
	s := derive(t, server(24*gib, 4, 1), "OBJ_GET_BUFFER_BYTES=128MiB")
	var out strings.Builder
	if err := errors.Join(s.WriteTable(&out), s.WriteChanged(&out), s.WriteJSON(&out)); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`OBJ_PUT_BUFFER_BYTES +384MiB \(derived\) +auto`, `OBJ_GET_BUFFER_BYTES +128MiB \* +auto`,
		`settings: OBJ_GET_BUFFER_BYTES=128MiB, all`, `derived from memory 24GiB.*OBJ_PUT_BUFFER_BYTES=384MiB`,
		`"OBJ_PUT_BUFFER_BYTES",\s+"value": "384MiB"[^}]*"derived": true`, `"OBJ_GET_BUFFER_BYTES"[^}]*"derived": false`,
	} {
		if !regexp.MustCompile(want).MatchString(out.String()) {
			t.Errorf("the output does not match %s", want)
		}
	}
}

func TestTheExampleMachinesInTheDocsAreCurrent(t *testing.T) {
	examples := []*Settings{
		derive(t, server(gib, 2, 1)),
		derive(t, server(16*gib, 8, 2)),
		derive(t, server(128*gib, 16, 4, 100), internodeOn),
		derive(t, server(256*gib, 32, 8, 200), internodeOn),
		derive(t, server(512*gib, 64, 12, 400), internodeOn),
		derive(t, withMemlock(server(512*gib, 64, 12, 200, 200), 8*gib), internodeOn),
	}
	var table strings.Builder
	table.WriteString("| | container | TCP only | 100 Gb/s | 200 Gb/s | 400 Gb/s | 2 × 200 Gb/s, 8 GiB memlock |\n|---|---|---|---|---|---|---|\n")
	line := func(title string, cell func(*Settings) string) {
		table.WriteString("| " + title)
		for _, s := range examples {
			table.WriteString(" | " + cell(s))
		}
		table.WriteString(" |\n")
	}
	line("memory, cores, drives", func(s *Settings) string {
		return fmt.Sprintf("%s, %d, %d", FormatSize(s.machine.MemoryBytes), s.machine.Cores, s.machine.Drives)
	})
	for _, row := range examples[0].Rows() {
		if !row.Derived || row.Kind == "switch" {
			continue
		}
		line("`"+row.Name+"`", func(s *Settings) string {
			if strings.Contains(row.Name, "RDMA") && !s.RDMAInternode {
				return "unused"
			}
			return rowOf(s, row.Name).Value
		})
	}
	inGiB := func(n int64) string { return fmt.Sprintf("%.1f GiB", float64(n)/float64(gib)) }
	line("total at full load", func(s *Settings) string { return inGiB(newPlan(s).totalBytes()) })
	line("charged to memlock", func(s *Settings) string { return inGiB(newPlan(s).pinnedBytes()) })
	checkDocTable(t, "operations/plan.md", "machines", table.String())
}

func TestOnlyADerivedMemoryLimitGrowsWithAddedDrives(t *testing.T) {
	m := server(64*gib, 16, 2)
	s := derive(t, m)
	if s.MemoryLimitFor(1) != s.MemoryLimitBytes || s.MemoryLimitFor(5) < s.MemoryLimitBytes+3*heapDriveBytes {
		t.Errorf("%d bytes for 2 drives, %d for 1 and %d for 5", s.MemoryLimitBytes, s.MemoryLimitFor(1), s.MemoryLimitFor(5))
	}
	if got := derive(t, m, "OBJ_MEMORY_LIMIT_BYTES=2GiB").MemoryLimitFor(5); got != 2*gib {
		t.Errorf("an explicit limit of 2 GiB became %d", got)
	}
}

func TestTheLeaderLeaseIsOnByDefaultOnlyOnBareMetal(t *testing.T) {
	const name = "OBJ_META_LEADER_LEASE"
	for _, c := range []struct {
		value                    string
		bareMetal, want, derived bool
	}{
		{"", true, true, true}, {"", false, false, true}, {"auto", true, true, true},
		{"on", false, true, false}, {"true", false, true, false}, {"off", true, false, false}, {"0", true, false, false},
	} {
		m := server(64*gib, 16, 2)
		m.BareMetal = c.bareMetal
		var environ []string
		if c.value != "" {
			environ = []string{name + "=" + c.value}
		}
		s := derive(t, m, environ...)
		if row := rowOf(s, name); s.MetaLeaderLease != c.want || (row.Value == "on") != c.want || row.Derived != c.derived {
			t.Errorf("%+v: the lease is %t, and shown as %+v", c, s.MetaLeaderLease, row)
		}
		if _, shared := s.Shared()[name]; shared {
			t.Errorf("%+v: status would ask a virtual machine to follow the other nodes", c)
		}
	}
}
