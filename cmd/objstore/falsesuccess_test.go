package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"objstore/internal/test/must"
)

var anyKey = []string{"AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b"}

// answering returns a server that gives these answers in turn, and then repeats the last.
func answering(t *testing.T, answers ...string) string {
	next := make(chan string, len(answers))
	for _, answer := range answers {
		next <- answer
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		select {
		case answer := <-next:
			_, _ = io.WriteString(w, answer)
		default:
			_, _ = io.WriteString(w, answers[len(answers)-1])
		}
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func TestOutputThatIsLostIsAFailure(t *testing.T) {
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	must.Succeed(t, err)
	defer func() { must.Succeed(t, full.Close()) }()
	args := []string{"cluster", "token", "--endpoint", answering(t, `{"token":"t"}`)}
	var errs strings.Builder
	if code := execute(t.Context(), args, env{environ: anyKey, out: full, err: &errs}); code != exitFailed || !strings.Contains(errs.String(), "no space") {
		t.Errorf("status %d: %s", code, &errs)
	}
	if code, out, errs := run(t, anyKey, args...); code != exitOK || out != "t\n" {
		t.Errorf("status %d, %q: %s", code, out, errs)
	}
	if code, _, errs := run(t, anyKey, append(args, "--ttl=-1s")...); code != exitUsage {
		t.Errorf("a negative lifetime gives status %d: %s", code, errs)
	}
}

func TestADriveTaskThatItsNodeForgotIsNoSuccess(t *testing.T) {
	const task = `{"drive":1,"node_name":"n1","state":%q,"op":%q,"began":"2027-01-01T00:00:0%dZ","running":%t}`
	for _, c := range []struct {
		op, last string
		want     int
	}{
		{"check", fmt.Sprintf(task, "active", "check", 0, false), exitOK},
		{"check", fmt.Sprintf(task, "active", "", 0, false), exitFailed},
		{"check", fmt.Sprintf(task, "active", "inventory", 1, false), exitFailed},
		{"lift", fmt.Sprintf(task, "active", "inventory", 1, false), exitOK},
		{"lift", fmt.Sprintf(task, "fenced", "", 0, false), exitFailed},
	} {
		t.Run(c.op, func(t *testing.T) {
			t.Parallel()
			node := answering(t, fmt.Sprintf(task, "fenced", c.op, 0, true), c.last)
			if code, _, errs := run(t, anyKey, "admin", "drive", c.op, "1", "--endpoint", node); code != c.want {
				t.Errorf("after %s: status %d: %s", c.last, code, errs)
			}
		})
	}
}

func TestABackupCommandTakesNoSlipForAChoice(t *testing.T) {
	for want, args := range map[string][]string{
		"--key-file":      {"verify", "file", "--key-file", ""},
		"--dir":           {"verify", "file", "--dir", ""},
		"standard output": {"-", "--key-file", "key"},
	} {
		if code, _, errs := run(t, nil, append([]string{"admin", "backup"}, args...)...); code != exitUsage || !strings.Contains(errs, want) {
			t.Errorf("%q: status %d: %s", args, code, errs)
		}
	}
}

func TestAnotherServersAnswerIsNoHealthCheck(t *testing.T) {
	for _, body := range []string{"", "<html>Welcome</html>", `{"items":[]}`} {
		if code, out, _ := run(t, nil, "healthcheck", "--check", "stop", "--endpoint", answering(t, body)); code != exitFailed {
			t.Errorf("%q: status %d: %s", body, code, out)
		}
	}
}

func TestRootDoesNotWriteInTheFoldersOfAnotherUsersNode(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can give a file to another user")
	}
	dir, file := t.TempDir(), filepath.Join(t.TempDir(), "objstore.env")
	identity := filepath.Join(dir, "objstore.json")
	must.WriteFile(t, identity, "{}")
	must.WriteFile(t, file, "OBJSTORE_DIRS="+dir+"/")
	service := []string{"OBJSTORE_ENV_FILE=" + file}
	if err := checkNotRoot([]string{dir}); err != nil {
		t.Errorf("root's own node is refused: %v", err)
	}
	must.Succeed(t, os.Chown(identity, 65534, 65533))
	for _, args := range [][]string{{"recover", "--lost", "n1", dir}, {"server", "--existing", "--s3", "192.0.2.1:9000", "--internode", "192.0.2.1:9002", dir}} {
		if code, _, errs := run(t, service, args...); code != exitUsage || !strings.Contains(errs, "setpriv --reuid=65534 --regid=65533") {
			t.Errorf("%s: status %d: %s", args[0], code, errs)
		}
	}
	for _, environ := range [][]string{nil, append(service, "NOTIFY_SOCKET=/run/notify")} {
		if dirs := serviceFolders(env{environ: environ}, []string{dir}); len(dirs) > 0 {
			t.Errorf("with %q, a server is kept from %q", environ, dirs)
		}
	}
}

func TestDevKeepsOutOfOtherProgramsFiles(t *testing.T) {
	for _, name := range []string{"dev.json", "layout.json", "objstore.json"} {
		dir := t.TempDir()
		must.WriteFile(t, filepath.Join(dir, name), `{"nodes":1,"drives":1}`)
		must.WriteFile(t, filepath.Join(dir, "credentials.json"), "{}") // without the guard, this ends the start
		code, _, errs := run(t, nil, "dev", "--dir", dir)
		if files, _ := os.ReadDir(dir); code == exitOK || !strings.Contains(errs, "give --dir a new folder") || len(files) != 2 {
			t.Errorf("%s: status %d, files %v: %s", name, code, files, errs)
		}
	}
}
