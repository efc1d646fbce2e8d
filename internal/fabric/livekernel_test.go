package fabric

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"objstore/internal/oerr"
)

// guestEnv is set in the emulated machine of scripts/pfc-check/kernel-test, to the path of testdata/kmod's module.
const guestEnv = "FABRIC_TEST_MODULE"

// guest skips outside the emulated machine: loading a module is nothing that a test does to the machine it is run on.
func guest(t *testing.T) string {
	t.Helper()
	module := os.Getenv(guestEnv)
	if module == "" {
		t.Skipf("%s is not set: scripts/pfc-check/kernel-test runs this in an emulated machine", guestEnv)
	}
	return module
}

// sh runs a line, again where dcb(8) says "Protocol error": it numbers its requests by the second, and on a slow machine
// takes a late acknowledgement of the one before for a wrong answer.
func sh(t *testing.T, line string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	const tries = 5
	for n := 1; ; n++ {
		out, err := exec.CommandContext(ctx, "sh", "-ec", line).CombinedOutput()
		if err == nil {
			return
		}
		if n == tries || !strings.Contains(string(out), "Protocol error") {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
		t.Logf("%s: %s, again", line, strings.TrimSpace(string(out)))
	}
}

func TestARunningKernelIsRead(t *testing.T) {
	module := guest(t)
	f, err := os.Open(module)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := unix.FinitModule(int(f.Fd()), "", 0); err != nil {
		t.Fatalf("loading %s: %v", module, err)
	}
	sh(t, "ip link set lossless0 mtu 9000 up; ip addr add 10.99.0.1/24 dev lossless0; rdma link add rxe9 type rxe netdev lossless0")
	t.Run("the class", liveClass)
	t.Run("what the device says", liveFacts)
	t.Run("what dcb changes", liveChanges)
	t.Run("a driver without DCB", func(t *testing.T) {
		if c, err := LosslessClass(t.Context(), "eth0"); !oerr.Is(err, oerr.NotImplemented) {
			t.Errorf("%+v, %v", c, err)
		}
	})
	t.Run("a frame on the wire", liveLLDP)
}

func liveClass(t *testing.T) {
	got, err := LosslessClass(t.Context(), "lossless0")
	if want := (Class{Priority: 3, DSCP: 26, TrafficClass: 106, ServiceLevel: 3}); err != nil || got != want {
		t.Errorf("%+v, %v", got, err)
	}
}

// liveHost reads this machine as the emulated device's profile would be that of mlx5, whose counter names it has.
func liveHost(t *testing.T) (*Host, *Netdev, *Report) {
	t.Helper()
	sys := Live()
	sys.LLDP = nil
	h := sys.ReadHost(t.Context(), 0)
	for _, d := range h.Device {
		if d.Name == "rxe9" && len(d.Port) == 1 && len(d.Port[0].Netdev) == 1 {
			h.Device = []*Device{d}
			return h, d.Port[0].Netdev[0], JudgeHost(h, DefaultOptions())
		}
	}
	t.Fatalf("rxe9 with lossless0 was not found: %+v", h.Device)
	return nil, nil, nil
}

func liveFacts(t *testing.T) {
	if raw, err := (liveKernel{}).DCB(t.Context(), "lossless0", cmdIEEEGet); err == nil {
		t.Logf("DCB_CMD_IEEE_GET: %x", raw)
	}
	_, n, r := liveHost(t)
	d := n.DCB.Value
	switch {
	case !n.DCB.OK() || d.PFC == nil || d.PFC.Requests[3] != 11 || d.PFC.Indications[3] != 22 || d.PFC.Delay != 7 || d.PFC.Cap != 8:
		t.Errorf("PFC %+v", n.DCB)
	case d.ETS == nil || d.ETS.Class[5] != 5 || d.ETS.Bandwidth[3] != 50:
		t.Errorf("ETS %+v", d.ETS)
	case d.Buffer == nil || d.Buffer.Of[3] != 1 || d.Buffer.Size[1] != 131072 || d.Buffer.Total != 262144:
		t.Errorf("buffers %+v", d.Buffer)
	case n.DCBX.Value != DCBXHost|DCBXIEEE:
		t.Errorf("DCBX %+v", n.DCBX)
	case n.Stats.Value["rx_prio3_pause"] != 1234 || n.Stats.Value["tx_prio3_bytes"] != 5000000000:
		t.Errorf("counters %+v", n.Stats)
	case n.Driver.Value.Driver != "losslessnull" || n.Driver.Value.Firmware != "1.2.3":
		t.Errorf("driver %+v", n.Driver)
	case !n.Pause.OK() || n.Pause.Value.RX || n.Pause.Value.TX:
		t.Errorf("pause %+v", n.Pause)
	case n.Storm.Value != 100:
		t.Errorf("storm prevention %+v", n.Storm)
	case n.ECN.State != Absent || n.PrivFlags.OK() && len(n.PrivFlags.Value) > 0:
		t.Errorf("ECN %+v, flags %+v", n.ECN, n.PrivFlags)
	}
	for _, id := range []string{"qos.dcb", "qos.pfc", "qos.class", "qos.trust", "qos.dscp", "qos.buffer", "qos.ets", "qos.dcbx", "qos.pause", "qos.storm-prevention"} {
		if !has(r, id, Pass) {
			t.Errorf("%s did not pass:\n%s", id, table(t, r, false))
		}
	}
	if !has(r, "qos.ecn", Unknown) {
		t.Error("ECN, which cannot be seen, is not UNKNOWN")
	}
}

// liveChanges breaks one setting after another, and puts it right with the command that the report names.
func liveChanges(t *testing.T) {
	for _, c := range []struct{ do, check string }{
		{"dcb pfc set dev lossless0 prio-pfc all:off", "qos.pfc"},
		{"dcb app del dev lossless0 dscp-prio 26:3", "qos.trust"},
		// Not "dcb app replace": it exits with 0 even if it fails half way.
		{"dcb app del dev lossless0 dscp-prio 26:3; dcb app add dev lossless0 dscp-prio 26:5", "qos.dscp"},
		{"dcb app add dev lossless0 dscp-prio 26:4 26:5", "qos.dscp"}, // 26:3 stays in the table
		{"dcb buffer set dev lossless0 prio-buffer 3:0", "qos.buffer"},
		{"dcb ets set dev lossless0 tc-bw 0:100 3:0", "qos.ets"},
	} {
		sh(t, c.do)
		_, _, r := liveHost(t)
		at := slices.IndexFunc(r.Results, func(x Result) bool { return x.Check == c.check && x.Verdict == Fail })
		if at < 0 {
			t.Fatalf("after %q %s is not FAIL:\n%s", c.do, c.check, table(t, r, true))
		}
		fix := r.Results[at].Fix
		sh(t, fix)
		if _, _, r := liveHost(t); !has(r, c.check, Pass) {
			t.Errorf("after the fix %q %s is not PASS:\n%s", fix, c.check, table(t, r, true))
		}
	}
}

// liveLLDP sends a frame of a switch into one end of a veth and listens at the other.
func liveLLDP(t *testing.T) {
	sh(t, "ip link add v0 type veth peer name v1; ip link set v0 up; ip link set v1 up")
	dev, err := net.InterfaceByName("v1")
	if err != nil {
		t.Fatal(err)
	}
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	frame := lldpFrame(map[string]string{"chassis": "0c:29:ef:00:00:09", "port": "Ethernet9", "system": "leaf9", "pfc": "3", "frame": "9216"})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	sent := make(chan error, 1)
	go func() {
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for {
			err := unix.Sendto(fd, frame, 0, &unix.SockaddrLinklayer{Ifindex: dev.Index, Halen: 6})
			select {
			case <-ctx.Done():
				sent <- err
				return
			case <-tick.C:
			}
		}
	}()
	got := Live().neighbour(ctx, "v0")
	cancel()
	if err := <-sent; err != nil && !errors.Is(err, syscall.ENETDOWN) {
		t.Fatal(err)
	}
	if !got.OK() || got.Value.Port != "Ethernet9" || got.Value.System != "leaf9" || got.Value.PFC == nil || *got.Value.PFC != 8 || got.Value.MaxFrame != 9216 {
		t.Errorf("%+v", got)
	}
	silent, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if got := Live().neighbour(silent, "v1"); got.State != Absent || !strings.Contains(got.Why, "no frame") {
		t.Errorf("a silent link: %+v", got)
	}
}
