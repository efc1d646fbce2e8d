package machine

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"objstore/internal/config"
)

const childVariable = "MACHINE_TEST_CHILD"

// childReport is what a child process finds under the limits that a test gave it.
type childReport struct {
	Machine    config.Machine
	LockedAMiB bool
}

func TestMain(m *testing.M) {
	if os.Getenv(childVariable) == "" {
		os.Exit(m.Run())
	}
	found, err := Read(1)
	if err == nil {
		err = json.NewEncoder(os.Stdout).Encode(childReport{found, unix.Mlock(make([]byte, 1<<20)) == nil})
	}
	if err != nil {
		panic(err)
	}
}

// readUnder calls Read in a child process that the wrapper command starts.
func readUnder(t *testing.T, wrapper ...string) (report childReport) {
	t.Helper()
	command := func(program string) *exec.Cmd {
		return exec.CommandContext(t.Context(), wrapper[0], slices.Concat(wrapper[1:], []string{program})...)
	}
	if out, err := command("true").CombinedOutput(); err != nil {
		t.Skipf("this machine does not permit %v: %v: %s", wrapper, err, out)
	}
	cmd := command(os.Args[0])
	cmd.Env, cmd.Stderr = append(os.Environ(), childVariable+"=1"), os.Stderr
	out, err := cmd.Output()
	if err == nil {
		err = json.Unmarshal(out, &report)
	}
	if err != nil {
		t.Fatal(err)
	}
	return report
}

func TestMemlockAgreesWithTheKernel(t *testing.T) {
	for name, wrapper := range map[string][]string{
		"inherited capabilities": nil,
		"without CAP_IPC_LOCK":   {"setpriv", "--bounding-set=-ipc_lock", "--inh-caps=-ipc_lock"},
		"user namespace":         {"unshare", "--map-root-user"},
	} {
		t.Run(name, func(t *testing.T) {
			got := readUnder(t, append([]string{"prlimit", "--memlock=65536"}, wrapper...)...)
			want := int64(65536)
			if got.LockedAMiB {
				want = config.Unlimited
			}
			if got.Machine.MemlockBytes != want {
				t.Errorf("got %+v, want memlock %d", got, want)
			}
		})
	}
}

func TestMemoryIsRAMOrTheCgroupLimit(t *testing.T) {
	root := os.DirFS("/")
	var ramKiB int64
	if _, err := fmt.Sscanf(readText(root, "proc/meminfo"), "MemTotal: %d", &ramKiB); err != nil {
		t.Fatal(err)
	}
	m, err := Read(1)
	if want := min(ramKiB<<10, cgroupMemory(root)); err != nil || m.MemoryBytes != want {
		t.Errorf("got %s, %v; want %d bytes", m, err, want)
	}
	if m.AvailableBytes <= 0 || m.AvailableBytes >= ramKiB<<10 {
		t.Errorf("%d bytes are available of %d KiB", m.AvailableBytes, ramKiB)
	}
}

func TestTheQuotaOfAParentCgroupLimitsTheCores(t *testing.T) {
	dirs := cgroupDirs(os.DirFS("/"), "cpu")
	if len(dirs) == 0 {
		t.Skip("no CPU cgroup is mounted")
	}
	parent := filepath.Join("/", dirs[0], fmt.Sprint("objstore-test-", os.Getpid()))
	leaf := filepath.Join(parent, "leaf")
	for _, dir := range []string{parent, leaf} {
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Skipf("cannot create a cgroup: %v", err)
		}
		t.Cleanup(func() {
			if err := os.Remove(dir); err != nil {
				t.Error(err)
			}
		})
	}
	setQuota := func(file string) error { return os.WriteFile(filepath.Join(parent, file), []byte("90000"), 0o600) }
	if err := setQuota("cpu.max"); err != nil && setQuota("cpu.cfs_quota_us") != nil {
		t.Skipf("cannot set a CPU quota: %v", err)
	}
	if got := readUnder(t, "sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$1"`, leaf); got.Machine.Cores != 1 {
		t.Errorf("got %s, want 1 core", got.Machine)
	}
}
