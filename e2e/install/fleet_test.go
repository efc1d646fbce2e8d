package install

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
)

type object = map[string]any

// fleet is some containers on a private network, and the folder of the control host that manages them.
type fleet struct {
	*testing.T
	dir      string // has the inventory, and appears in the containers as /srv
	bridge   string // a process in the bridge's network namespace
	hosts    []*container
	vars     object
	hostVars []object
	settings object // objstore_settings
	ansible  string // the folder of the playbooks
}

func newFleet(t *testing.T, hosts int) *fleet {
	requireContainers(t)
	requirePrograms(t, "ansible-playbook", "openssl")
	f := &fleet{T: t, dir: t.TempDir(), settings: object{}, ansible: repository + "/deploy/ansible"}
	copyDist(t, f.dir)
	for _, setting := range testcluster.Settings() {
		name, value, _ := strings.Cut(setting, "=")
		f.settings[name] = value
	}
	ssh, err := filepath.Abs("testdata/ssh")
	must.Succeed(t, err)
	f.vars = object{"objstore_package": "objstore_1.0.0-1_" + runtime.GOARCH + ".deb", "objstore_dirs": []string{"/mnt/drive1"},
		"objstore_settings": f.settings, "objstore_timeout": 240, "ansible_ssh_executable": ssh,
		"ansible_ssh_transfer_method": "piped", "ansible_pipelining": true, "ansible_python_interpreter": "/usr/bin/python3"}

	bridge := exec.CommandContext(t.Context(), "sleep", "infinity")
	bridge.SysProcAttr = &unix.SysProcAttr{Cloneflags: unix.CLONE_NEWNET, Pdeathsig: unix.SIGKILL}
	must.Succeed(t, bridge.Start())
	t.Cleanup(func() { _ = bridge.Wait() }) // it is killed when the test ends
	f.bridge = fmt.Sprint(bridge.Process.Pid)
	mustShell(t, ".", `nsenter -t "$1" -n sh -ec 'ip link add br0 up type bridge; ip address add 10.9.0.254/24 dev br0'`, f.bridge)
	for range hosts {
		f.addHost()
	}
	return f
}

func hostName(i int) string    { return fmt.Sprintf("n%d.example.net", i+1) }
func hostAddress(i int) string { return fmt.Sprint("10.9.0.", i+1) }

// addHost boots a machine with one mounted drive. As on Debian, its own name resolves to a loopback address.
func (f *fleet) addHost() *container {
	i, c := len(f.hosts), boot(f.T, f.dir)
	f.hosts = append(f.hosts, c)
	f.hostVars = append(f.hostVars, object{"ansible_host": c.pid, "objstore_rack": fmt.Sprint("rack", i%4)})
	mustShell(f.T, ".", `nsenter -t "$1" -n ip link add "port$3" up master br0 type veth peer eth0 netns "$2"`, f.bridge, c.pid, fmt.Sprint(i))
	c.run(`hostname "${1%%.*}"; echo "127.0.1.1 $1" >>/etc/hosts
		ip address add "$2/24" dev eth0; ip link set eth0 up; ip route add default via 10.9.0.254
		mkdir /var/cache /mnt/drive1; mount -t tmpfs -o size=2g,mode=755 drive /mnt/drive1`, hostName(i), hostAddress(i))
	return c
}

// try runs a playbook with the present hosts and variables. No collection but Ansible's own is available.
func (f *fleet) try(playbook string, flags ...string) (string, error) {
	hosts := object{}
	for i, vars := range f.hostVars {
		hosts[hostName(i)] = vars
	}
	inventory, err := json.Marshal(object{"objstore": object{"hosts": hosts, "vars": f.vars}})
	must.Succeed(f.T, err)
	file := filepath.Join(f.dir, "inventory.yml")
	must.Succeed(f.T, os.WriteFile(file, inventory, 0o600))
	cmd := exec.CommandContext(f.Context(), "ansible-playbook", append(flags, "-i", file, filepath.Join(f.ansible, playbook))...)
	cmd.Env = append(testenv.Environ(), "LC_ALL=C.UTF-8", "HOME="+f.dir, "ANSIBLE_COLLECTIONS_SCAN_SYS_PATH=false", "ANSIBLE_COLLECTIONS_PATH="+f.dir)
	return output(cmd)
}

// play runs a playbook that must succeed.
func (f *fleet) play(playbook string, flags ...string) string {
	f.Helper()
	out, err := f.try(playbook, flags...)
	if err != nil {
		f.hosts[0].fail(err)
	}
	return out
}

// expectRefusal runs a playbook that must fail with the text, and leave every process as it is. It returns the output.
func (f *fleet) expectRefusal(text, playbook string, flags ...string) string {
	f.Helper()
	before := f.processes()
	out, err := f.try(playbook, flags...)
	if err == nil || !strings.Contains(out, text) {
		f.Fatalf("%s did not fail with %q:\n%s", playbook, text, out)
	}
	if after := f.processes(); after != before {
		f.Fatalf("%s changed the processes from %s to %s", playbook, before, after)
	}
	return out
}

func (f *fleet) expectTexts(out string, texts ...string) {
	f.Helper()
	for _, text := range texts {
		if !strings.Contains(out, text) {
			f.Fatalf("the playbook did not print %q:\n%s", text, out)
		}
	}
}

func (f *fleet) expectNoChange(playbook string) {
	f.Helper()
	before := f.processes()
	if out := f.play(playbook); regexp.MustCompile(`changed=[1-9]`).MatchString(out) || f.processes() != before {
		f.Fatalf("repeating %s changed something:\n%s", playbook, out)
	}
}

// process identifies a host's node process. It is "" for a host that is off.
func process(c *container) string {
	pid, err := c.try("systemctl show --value -p MainPID objstore")
	if err != nil {
		return ""
	}
	return pid
}

func (f *fleet) processes() string {
	var pids []string
	for _, c := range f.hosts {
		pids = append(pids, process(c))
	}
	return fmt.Sprint(pids)
}

func (f *fleet) secret(name string) []byte {
	text := must.ReadFile(f.T, filepath.Join(f.dir, "secrets", name))
	return text
}

// httpClient reaches the containers, and trusts only the playbooks' CA.
func (f *fleet) httpClient() *http.Client {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(f.secret("ca.crt"))
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DialContext: f.dial}
	f.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: patience.Limit}
}

// dial opens its socket in the bridge's network namespace.
func (f *fleet) dial(ctx context.Context, network, address string) (net.Conn, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := enterNetwork(f.bridge); err != nil {
		return nil, err
	}
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	return conn, errors.Join(err, enterNetwork(fmt.Sprint(os.Getppid())))
}

func enterNetwork(pid string) error {
	namespace, err := os.Open("/proc/" + pid + "/ns/net")
	if err != nil {
		return err
	}
	defer namespace.Close()
	return unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET)
}
