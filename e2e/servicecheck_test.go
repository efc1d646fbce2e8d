package e2e

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// withEnvironment runs f while the environment file has old replaced by new.
func (s *service) withEnvironment(old, new string, f func()) {
	s.t.Helper()
	path := filepath.Join(s.root, "env")
	text := string(readLog(path))
	if !strings.Contains(text, old) {
		s.t.Fatalf("%q is not in:\n%s", old, text)
	}
	must.WriteFile(s.t, path, strings.Replace(text, old, new, 1))
	defer must.WriteFile(s.t, path, text)
	f()
}

func (s *service) expectCheck(status int, want string) {
	s.t.Helper()
	cmd := exec.CommandContext(s.t.Context(), s.Binary, "config", "--service")
	cmd.Env = append(testcluster.Environ(), "OBJSTORE_ENV_FILE="+filepath.Join(s.root, "env"))
	out, _ := cmd.CombinedOutput()
	if got := cmd.ProcessState.ExitCode(); got != status || !strings.Contains(string(out), want) {
		s.t.Errorf("config --service exited with %d; want %d and %q in:\n%.1000s", got, status, want, out)
	}
}

// expectRefusedInit also checks that the data folders stay as they are.
func (s *service) expectRefusedInit(want, token string, flags ...string) {
	s.t.Helper()
	before := s.files()
	out, err := s.init(nil, token, flags...)
	if exit := new(exec.ExitError); !errors.As(err, &exit) || exit.ExitCode() != 2 || !strings.Contains(out, want) {
		s.t.Errorf("init %v ended with %v; want status 2 and %q in:\n%s", flags, err, want, out)
	}
	if after := s.files(); after != before {
		s.t.Fatalf("a refused init changed\n%s\nto\n%s", before, after)
	}
}

func TestTheCheckBeforeARestartRefusesWhatTheServerWould(t *testing.T) {
	t.Parallel()
	s := newService(t, "n1", testcluster.MustReserve(t).Host(1))
	cert, other := testcluster.NewCertificate(t, s.Host), testcluster.NewCertificate(t, s.Host)
	const flags, first = `--allow-shared-device"`, "OBJSTORE_DIRS="
	more := func(text string) string { return "--allow-shared-device " + text + `"` }
	slips := []struct{ old, new, want string }{
		{flags, more("--tls-crt " + cert.File), "--tls-crt"},
		{flags, more("--tls-cert " + cert.File), "must be given together"},
		{flags, flags + " # HTTPS", "--allow-shared-device#"},
		{flags, more("# HTTPS"), "looks like a comment"},
		{flags, more("--tls-cert /absent.pem --tls-key " + cert.KeyFile), "/absent.pem"},
		{flags, more("--tls-cert " + cert.File + " --tls-key " + other.KeyFile), "--tls-cert and --tls-key"},
		{flags, more("--bootstrap-expect 1"), "--existing cannot be combined"},
		{flags, more("--s3 " + s.Internode()), "in use by --internode"},
		{flags, more("--admin 192.0.2.1:9001"), "use an address of this machine"},
		{first, "export OBJ_NODE_KEY_FILE=/etc/key\n" + first, `systemd ignores it; remove "export"`},
		{first, "obj_node_key_file=/etc/key\n" + first, "write OBJ_NODE_KEY_FILE"},
		{first, "\ufeffOBJ_RACK=a\n" + first, "byte order mark"},
		{first, "OBJ_RACK=a\nOBJ_RACK=b\n" + first, "sets OBJ_RACK again"},
		{first, "OBJ_RDMA_INTERNODE=unchecked\nOBJ_RDMA_DEVICES=absent0\n" + first, "OBJ_RDMA_INTERNODE=on"},
		{first, "OBJ_AUDIT_LOG=/absent/audit.log\n" + first, "OBJ_AUDIT_LOG"},
	}
	for _, slip := range slips {
		s.withEnvironment(slip.old, slip.new, func() { s.expectRefusedInit(slip.want, "", "--bootstrap-expect", "1") })
	}
	s.expectCheck(0, "only after objstore init")

	key, otherKey := filepath.Join(s.root, "key"), filepath.Join(s.root, "other-key")
	must.Succeed(t, errors.Join(os.WriteFile(key, []byte(strings.Repeat("ab", 32)), 0o600),
		os.WriteFile(otherKey, []byte(strings.Repeat("cd", 32)), 0o600)))
	s.withEnvironment(first, "OBJ_NODE_KEY_FILE="+key+"\n"+first, func() {
		s.expectInit("This is now node n1", true, "", "--bootstrap-expect", "1")
		c := &testcluster.Cluster{Nodes: []*testcluster.Node{s.Node}}
		testcluster.Manage(t, c)
		s.Env = append(s.Env, "OBJ_NODE_KEY_FILE="+key)
		must.Succeed(t, s.Start("--existing", "--allow-shared-device"))
		must.Succeed(t, c.AwaitReady(t.Context()))

		empty := t.TempDir()
		for _, slip := range append(slips, []struct{ old, new, want string }{
			{key, otherKey, "OBJ_NODE_KEY_FILE"},
			{flags, `"`, "on one device"},
			{"--name n1", "--name n9", "cannot be renamed"},
			{flags, more("--forsake 1"), "drive 1 is present"},
			{first, `OBJSTORE_BACKUP_FLAGS="/backups --kep 3"` + "\n" + first, "--kep"},
			{strings.Join(s.Dirs, " "), empty, "is empty: mount its drive"},
		}...) {
			s.withEnvironment(slip.old, slip.new, func() { s.expectCheck(2, slip.want) })
		}
		s.expectCheck(0, "OBJ_NODE_KEY_FILE")
		s.withEnvironment(flags, more("--tls-cert "+cert.File+" --tls-key "+cert.KeyFile), func() { s.expectCheck(0, "") })
		s.withEnvironment(s.Dirs[1], empty, func() { s.expectCheck(0, "is empty or missing") })
		s.withEnvironment(s.Dirs[1], "/absent", func() { s.expectInit("/absent is empty or missing", true, "") })
		s.withEnvironment(first, `OBJSTORE_BACKUP_FLAGS="/backups --key-file /key --keep 3"`+"\n"+first, func() { s.expectCheck(0, "") })
		must.Succeed(t, c.AwaitReady(t.Context()))
	})
}

func TestTheCheckNoticesAPortOfAnotherUser(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("only root can give the data folders to another user")
	}
	s := newService(t, "n1", testcluster.MustReserve(t).Host(1))
	const nobody = 65534
	must.Succeed(t, errors.Join(os.Chmod(filepath.Dir(s.root), 0o755), os.Chmod(s.root, 0o755),
		os.Chown(s.Dirs[0], nobody, nobody), os.Chown(s.Dirs[1], nobody, nobody)))
	other, err := net.Listen("tcp", s.Internode())
	must.Succeed(t, err)
	s.expectCheck(2, "in use by a program of user 0")
	must.Succeed(t, other.Close())
	s.expectCheck(0, "")
}

func TestInitRefusesAnotherClustersFolders(t *testing.T) {
	t.Parallel()
	network := testcluster.MustReserve(t)
	n1, n2 := newService(t, "n1", network.Host(1)), newService(t, "n2", network.Host(2))
	for _, s := range []*service{n1, n2} {
		s.expectInit("This is now node", true, "", "--bootstrap-expect", "3")
	}
	c := &testcluster.Cluster{Nodes: []*testcluster.Node{n1.Node}}
	testcluster.Manage(t, c)
	must.Succeed(t, n1.Start("--existing", "--allow-shared-device"))
	var token []byte
	must.Succeed(t, c.Await(t.Context(), "a token", func() (err error) {
		token, err = n1.Run(t.Context(), "cluster", "token", "--dir", n1.Dirs[0])
		return err
	}))
	join := []string{"--join", n1.Internode(), "--token-file", "-"}
	n2.expectRefusedInit("the token is from another cluster", string(token), join...)
	n2.expectRefusedInit("is empty", "", join...)
	n2.withEnvironment(n2.Dirs[1], fmt.Sprint(n2.Dirs[1], " ", n1.Dirs[0]), func() { n2.expectRefusedInit("belongs to node 1 (n1)", "") })

	n2.emptyFolders()
	n2.expectInit("This is now node n2", true, string(token), join...)
	n2.expectInit("Nothing to do", true, string(token), join...)
	n2.expectInit("it is unknown whether", true, "", "--join", n1.Internode(), "--token-file", filepath.Join(n2.root, "deleted"))
}
