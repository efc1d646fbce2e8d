package double

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"

	"objstore/internal/verbs"
)

// envChild makes a test play its other process.
const envChild = "RDMA_DOUBLE_TEST_CHILD"

// window is memory behind a DC target.
type window struct {
	Target uint32
	Remote verbs.Remote
}

// child is the current test running in another process. The two exchange JSON over its standard input and output.
type child struct {
	*exec.Cmd
	*json.Encoder
	*json.Decoder
}

func startChild(t *testing.T) child {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), envChild+"=1")
	c := child{cmd, json.NewEncoder(must(cmd.StdinPipe())(t)), json.NewDecoder(must(cmd.StdoutPipe())(t))}
	check(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the context has killed it
	return c
}

func (c child) stop(t *testing.T) {
	t.Helper()
	check(t, c.Process.Signal(syscall.SIGSTOP))
	must(syscall.Wait4(c.Process.Pid, nil, syscall.WUNTRACED, nil))(t)
}

func TestAStoppedResponderAnswersAndADeadOneDoesNot(t *testing.T) {
	a, b := open(t, "mlx5_0", remoteAll), open(t, "mlx5_1", remoteAll)
	if os.Getenv(envChild) != "" {
		copy(b.mem.Bytes(), "child")
		check(t, json.NewEncoder(os.Stdout).Encode(window{b.target(t, remoteAll).Num(), must(b.mr.Remote(0, 5))(t)}))
		must(os.Stdin.Read(make([]byte, 1)))(t)
		return
	}
	peer := startChild(t)
	var w window
	check(t, peer.Decode(&w))
	dci := a.initiator(t)
	read := verbs.DCWR{Op: verbs.OpRead, Local: must(a.mr.SGE(0, 5))(t), Remote: w.Remote, AH: a.handle(t, b), Target: w.Target, Key: testKey}

	peer.stop(t)
	check(t, dci.Post(read))
	a.expectStatus(t, verbs.StatusSuccess)
	if got, of := string(a.mem.Bytes()[:5]), lastAccess(t).Of; got != "child" || of != peer.Process.Pid {
		t.Errorf("read %q from process %d", got, of)
	}

	check(t, peer.Process.Kill())
	must(peer.Process.Wait())(t)
	check(t, dci.Post(read))
	a.expectStatus(t, verbs.StatusRetryExceeded)
}

// floodWindows writes to each window on standard input until a write fails. It prints the first and the last status.
func floodWindows(t *testing.T, a, b *side) {
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	dci, ah := a.initiator(t), a.handle(t, b)
	fill(a.mem.Bytes(), 1)
	for w := (window{}); in.Decode(&w) == nil; {
		write := verbs.DCWR{Op: verbs.OpWrite, Local: must(a.mr.SGE(0, 4<<20))(t), Remote: w.Remote, AH: ah, Target: w.Target, Key: testKey}
		check(t, dci.Post(slices.Repeat([]verbs.DCWR{write}, 16)...))
		status := a.wait(t, 1)[0].Status
		check(t, out.Encode(status))
		for ; status == verbs.StatusSuccess; status = a.wait(t, 1)[0].Status {
			check(t, dci.Post(write))
		}
		check(t, out.Encode(status), dci.Reset(), dci.Start(a.attr()))
	}
}

func TestNoWriteLandsAfterDeregistration(t *testing.T) {
	a, b := open(t, "mlx5_0", remoteAll), open(t, "mlx5_1", remoteAll)
	if os.Getenv(envChild) != "" {
		floodWindows(t, a, b)
		return
	}
	peer, dct := startChild(t), b.target(t, remoteAll)
	const rounds = 40
	for round := range rounds {
		region := must(b.pd.Register(b.mem, 0, 4<<20, remoteAll))(t)
		var first, last verbs.Status
		check(t, peer.Encode(window{dct.Num(), must(region.Remote(0, 4<<20))(t)}), peer.Decode(&first))
		if round%2 == 1 { // a requester that is stopped or killed in mid-copy must not block deregistration
			peer.stop(t)
		}
		if round == rounds-1 {
			check(t, peer.Process.Kill(), region.Close())
			return
		}
		check(t, region.Close())
		clear(b.mem.Bytes())
		check(t, peer.Process.Signal(syscall.SIGCONT), peer.Decode(&last))
		if first != verbs.StatusSuccess || last != verbs.StatusRemoteAccess {
			t.Fatalf("round %d: the writes began with %q and ended with %q", round, first, last)
		}
		if late := len(b.mem.Bytes()) - bytes.Count(b.mem.Bytes(), []byte{0}); late > 0 {
			t.Fatalf("round %d: %d bytes landed after deregistration", round, late)
		}
	}
}
