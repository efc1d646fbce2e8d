package hwcheck

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"

	"objstore/client"
	"objstore/internal/fabric"
	"objstore/internal/verbs"
)

func TestARowPassesOnlyIfItRanAndJudged(t *testing.T) {
	for _, c := range []struct {
		expected string
		err      error
		want     Verdict
	}{
		{"x", nil, Pass},
		{"", nil, Info},
		{"x", errors.New("no memory"), Unknown},
		{"x", fmt.Errorf("the next GET: %w", mismatchf("wrong bytes")), Fail},
		{"x", errors.Join(skipf("no DC"), mismatchf("wrong bytes")), Fail},
		{"x", skipf("no DC"), Skip},
	} {
		row := Row{Expected: c.expected}.ended("fine", c.err)
		if row.Verdict != c.want || (c.err != nil && row.Saw != c.err.Error()) {
			t.Errorf("%v: %+v, expected %s", c.err, row, c.want)
		}
	}
}

func TestDeclinesAreWaitedOutButNotForEver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, declines := range []int{3, maxDeclines} {
			calls := 0
			_, err := patiently(t.Context(), func(*scope) (string, error) {
				calls++
				if calls <= declines {
					return "", errBusy
				}
				return "", nil
			})
			if calls != min(declines+1, maxDeclines) || (err != nil) != (declines == maxDeclines) {
				t.Errorf("%d declines: %v after %d calls", declines, err, calls)
			}
		}
	})
}

func TestRowsNameNoKeyOrUser(t *testing.T) {
	c := &check{opts: Options{Client: client.Config{AccessKey: "the-key", SecretKey: "the-secret", SessionToken: "the-token"}}}
	c.add(Row{}, "", errors.New("the-key the-secret the-token"))
	c.add(Row{}, "", withoutDetails(&client.Error{Status: 403, Code: "AccessDenied", Message: "the-user may not"}))
	c.add(Row{}, "", explainRefusal(&client.Error{Status: 403, Reason: "user_network", Message: "the-user may not"}))
	c.add(Row{}, "", explainRefusal(&client.Error{Status: 403, Reason: "address", Message: "set OBJ_S3_RDMA_PEER"}))
	text := c.report.Text()
	if strings.Contains(text, "the-") || !strings.Contains(text, "403 AccessDenied") || !strings.Contains(text, "OBJ_S3_RDMA_PEER") {
		t.Error(text)
	}
}

func TestLargeObjectsFitTheMemlockLimit(t *testing.T) {
	for lock, want := range map[verbs.Memlock]int{
		{Limit: -1}:                    32 << 20,
		{Limit: 8 << 20, Exempt: true}: 32 << 20,
		{Limit: 8 << 20}:               4 << 20,
		{Limit: 64 << 10}:              MinSize,
	} {
		c := &check{opts: Options{Size: 32 << 20}}
		c.fitMemlock(lock)
		if said := c.report.Count(Info) == 1; c.opts.Size != want || said != (want < 32<<20) {
			t.Errorf("%+v: %d bytes, expected %d; rows: %v", lock, c.opts.Size, want, c.report.Rows)
		}
	}
}

func TestSleepStatesAreListedWithTheirLatency(t *testing.T) {
	files := fstest.MapFS{}
	if _, err := sleepStates(fabric.NewRoot(files)); !errors.As(err, new(skipError)) {
		t.Errorf("without states: %v", err)
	}
	for name, text := range map[string]string{"state0/name": "C1", "state0/latency": "2", "state0/disable": "0",
		"state1/name": "C6", "state1/latency": "170", "state1/disable": "1"} {
		files["sys/devices/system/cpu/cpu0/cpuidle/"+name] = &fstest.MapFile{Data: []byte(text + "\n")}
	}
	if saw, err := sleepStates(fabric.NewRoot(files)); saw != "C1 wakes in 2 µs, C6 wakes in 170 µs (disabled)" || err != nil {
		t.Errorf("%q, %v", saw, err)
	}
}

// ethtoolStats is a kernel that has only counters, by interface.
type ethtoolStats struct {
	fabric.Kernel
	stats map[string]map[string]uint64
}

func (k ethtoolStats) Stats(netdev string) (map[string]uint64, error) { return k.stats[netdev], nil }

func TestBytesByPriorityComeFromTheInterfaceBelowAVLAN(t *testing.T) {
	counters := map[string]uint64{"rx_prio3_bytes": 10, "tx_bytes_pri0": 5, "tx_prio3_bytes": 7, "rx_bytes": 1}
	c := &check{system: fabric.System{Kernel: ethtoolStats{stats: map[string]map[string]uint64{"eth0": counters}}}}
	p := &port{gid: verbs.GIDEntry{NetDev: "eth0.5"}}
	p.Attr.LinkLayer = verbs.LinkEthernet
	p.Info.NetDevs = []string{"eth0"}
	before := c.readPriorities(p)
	counters["rx_prio3_bytes"] += 1000
	counters["tx_bytes_pri0"] += 20
	counters["rx_bytes"] += 1020
	if saw, err := priorityGrowth(before, c.readPriorities(p)); saw != "eth0 rx_prio3_bytes +1000, eth0 tx_bytes_pri0 +20" || err != nil {
		t.Errorf("%q, %v", saw, err)
	}
}
