package cp

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testrand"
)

// shell runs a script in which "$@" is the command.
func (r *rig) shell(script, line string) *exec.Cmd {
	cp := r.command(line)
	cmd := r.Command("sh", append([]string{"-c", script, "sh"}, cp.Args...)...)
	cmd.Env = cp.Env
	return cmd
}

// device returns a device that discards or refuses data. Root gets its own, which a faulty cp may replace.
func (r *rig) device(name string) string {
	var stat unix.Stat_t
	r.Check(unix.Stat("/dev/"+name, &stat))
	if os.Geteuid() != 0 {
		return "/dev/" + name
	}
	if err := unix.Mknod(r.path(name), stat.Mode, int(stat.Rdev)); err != nil {
		testenv.Missing(r, "cannot create a device: %v", err)
	}
	return name
}

func testStreams(r *rig) {
	large := string(testrand.Bytes(2*partBytes + 1))
	for key, content := range (files{"large": large, "small": "\x1b\xff\n", "empty": ""}) {
		r.put(key, content)
		if out, errs := r.Exec(0, r.command("@/"+key+" - --concurrency 2")); out != content || errs != "" {
			r.Errorf("%s gave %.40q and %q", key, out, errs)
		}
	}
	r.put("k", "new ")
	r.link("stdout", "/proc/self/fd/1") // as /dev/stdout is
	r.write("out", files{"appended": "old ", "third": "old "})
	r.Exec(0, r.shell(`"$@" >> out/appended`, "@/k stdout"))
	r.Exec(0, r.shell(`"$@" 3>> out/third`, "@/k /dev/fd/3"))
	r.Exec(0, r.shell(`{ printf 'first '; "$@"; printf last; } > out/between`, "@/k stdout"))
	r.Check(syscall.Mkfifo(r.path("pipe"), 0o600))
	r.Exec(0, r.shell(`cat pipe > out/piped & "$@" && wait`, "@/large pipe"))
	r.Exec(3, r.shell(`cat pipe > out/ended & "$@"; status=$?; wait; exit $status`, "@/absent pipe"))
	r.has("out", files{"appended": "old new ", "third": "old new ", "between": "first new last", "piped": large, "ended": ""})

	null := r.device("null")
	r.cp(0, "@/large "+null, "Copied 1 file ", "32 MiB by HTTP")
	r.cp(1, "@/k "+r.device("full"), "no space left")
	r.cp(0, "@/k pipe --dry-run", "Would copy 1 file") // it would wait for a reader
	r.cp(1, "@/k /dev/fd/3", "is not open")
	r.cp(2, "-r @ "+null, "takes one object")
	r.cp(2, "-r @ -", "takes one object")
	r.cp(2, "- @/k", "standard input")
	_, errs := r.Exec(0, r.shell(`{ "$@"; echo "status $?" >&2; } | head -c 1`, "@/large -"))
	r.Mentions(errs, "broken pipe", "status 1")
}

func testChangedStream(r *rig) {
	content := string(testrand.Bytes(partBytes + 1))
	replaceBefore := func(isTime func(*http.Request) bool) {
		r.put("f", content)
		r.before(func(q *http.Request) {
			if isTime(q) {
				r.put("f", "replaced")
			}
		})
	}
	replaceBefore(isSecondPiece)
	out, errs := r.Exec(1, r.command("@/f - --concurrency 1"))
	r.Mentions(errs, "discard the output")
	if out != content[:partBytes] {
		r.Errorf("the output has %d bytes", len(out))
	}
	replaceBefore(func(q *http.Request) bool { return q.Header.Get("Range") != "" })
	if out, _ := r.Exec(0, r.command("@/f - --concurrency 1")); out != "replaced" {
		r.Errorf("nothing had been written, but the output is %.40q", out)
	}
}

func testSlowReader(r *rig) {
	r.put("f", string(testrand.Bytes(2*partBytes)))
	var ranges atomic.Int64
	r.before(func(q *http.Request) {
		if strings.HasPrefix(q.Header.Get("Range"), "bytes=") {
			ranges.Add(1)
		}
	})
	r.Check(syscall.Mkfifo(r.path("pipe"), 0o600))
	for _, cmd := range []*exec.Cmd{r.command("@/f pipe --concurrency 2"), r.shell(`exec "$@" > pipe`, "@/f - --concurrency 2")} {
		ranges.Store(0)
		p, err := testcluster.StartProcess(cmd, filepath.Join(r.TempDir(), "log"))
		r.Check(err)
		reader, err := os.OpenFile(r.path("pipe"), os.O_RDWR, 0) // this waits for no writer
		r.Check(err)
		r.Check(reader.SetReadDeadline(time.Now().Add(time.Minute)))
		_, err = io.ReadFull(reader, make([]byte, 1<<20))
		r.Check(err)
		r.interrupt(p)
		r.Check(reader.Close())
		if n := ranges.Load(); n > 2 {
			r.Errorf("%d ranges were read ahead of the reader", n)
		}
	}
}
