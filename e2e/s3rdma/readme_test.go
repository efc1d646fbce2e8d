package s3rdma

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
	"objstore/internal/verbs/double"
)

// readmeCommands returns the shell lines of the README's hardware check, for a first host at address.
func readmeCommands(t *testing.T, address string) (first, second string) {
	t.Helper()
	page, err := os.ReadFile("../../README.md")
	must.Succeed(t, err)
	block := regexp.MustCompile("(?s)## Check real adapters\n.*?```sh\n(.*?)\n\n(.*?)```").
		FindStringSubmatch(strings.ReplaceAll(string(page), "10.1.0.1", address))
	if block == nil {
		t.Fatal("the README has no commands for two hosts")
	}
	return block[1], block[2]
}

// newcomersClone returns a folder with the Python package's source, and the environment of a shell
// that finds objstore and has a new virtual environment. There is no network, so pip installs no
// dependency, and they come from the tests' Python.
func newcomersClone(t *testing.T, binary string) (dir string, env []string) {
	t.Helper()
	const script = `site='import sysconfig; print(sysconfig.get_path("purelib"))'
"$1" -m venv --without-pip --system-site-packages "$2/venv"
"$1" -c "$site" >"$("$2/venv/bin/python" -c "$site")/dependencies.pth"
printf '#!/bin/sh\nexec python -m pip "$@"\n' >"$2/venv/bin/pip"
chmod +x "$2/venv/bin/pip"
ln -s "$3" "$2/venv/bin/objstore"
mkdir "$2/python"
cp -rL pyproject.toml setup.py README.md LICENSE src "$2/python"`
	dir = t.TempDir()
	cmd := exec.Command("sh", "-ec", script, "sh", testcluster.Python(t, "botocore", "awscrt", "pip", "setuptools"), dir, binary)
	cmd.Dir = pythonDir
	testcluster.MustRun(t, cmd)
	return dir, append(testcluster.Environ(), "PATH="+dir+"/venv/bin:"+os.Getenv("PATH"), "HOME="+dir, "PYTHONPATH=",
		"AWS_EC2_METADATA_DISABLED=true", "no_proxy=*", "PIP_CONFIG_FILE="+os.DevNull, "PIP_NO_INDEX=1", "PIP_NO_DEPS=1",
		"PIP_NO_BUILD_ISOLATION=0") // pip reads this one inverted
}

func TestTheREADMEsHardwareCheckPassesAsPrinted(t *testing.T) {
	testcluster.Soak(t)
	c := &cluster{t: t, fabric: needDevice(t), bin: testcluster.MustBinary(t)}
	needPlacementMemory(t) // in place of the README's ulimit
	first, second := readmeCommands(t, c.address(0))
	clone, env := newcomersClone(t, c.bin)
	c.network(1)

	args := c.inside("sh", "-c", "exec env "+first)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = t.TempDir()
	cmd.Env = double.Env(env, double.Lib(), c.fabric, "mlx5_0@"+c.address(0))
	dev, err := testcluster.StartProcess(cmd, filepath.Join(t.TempDir(), "output"))
	must.Succeed(t, err)
	t.Cleanup(func() {
		dev.Signal(syscall.SIGINT)
		must.Succeed(t, dev.Wait())
	})
	testwait.Await(t, "the first host", func() error {
		must.Succeed(t, dev.Err())
		if !strings.Contains(dev.Output(), "Ctrl-C stops") {
			return errorf("it has printed:\n%s", dev.Output())
		}
		return nil
	})
	exports := strings.Join(regexp.MustCompile(`(?m)^ *export .*\n`).FindAllString(dev.Output(), -1), "")

	secondHost := func(devices, lines string) (string, error) {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", exports+lines)
		cmd.Dir = clone
		cmd.Env = double.Env(env, double.Lib(), c.fabric, devices)
		out, err := cmd.CombinedOutput()
		t.Logf("%s", out)
		return string(out), err
	}
	out, err := secondHost(checkPort, second)
	must.Succeed(t, err)
	expectLines(t, out, `PASS +shards`, `PASS +PUT and GET \(mlx5_0:1 DC\)`, `ok +path .* download: DC, verified`,
		`ok +path .* upload: DC, verified`, `ok +gpu `)

	// Our clients get round unequal MTUs by using RC. Third-party clients cannot, so the check must say so.
	_, python, _ := strings.Cut(second, "&& ")
	out, _ = secondHost(checkPort+"/1024", python)
	expectLines(t, out, `(WARNING|FAILED) +path .*mtu`)
}

// expectLines checks that each pattern matches from the start of a line.
func expectLines(t *testing.T, out string, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)^" + pattern).MatchString(out) {
			t.Errorf("no line matches %s", pattern)
		}
	}
}
