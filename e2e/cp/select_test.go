package cp

import (
	"bufio"
	"encoding/xml"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"objstore/internal/test/stores"
)

func testExclude(r *rig) {
	r.write("in", files{".git/config": "1", "d/.git/config": "2", "a.pt": "3", "d/b.pt": "4", "d/c,d": "5"})
	r.link("in/dangling", "absent")
	r.link("in/loop", ".")
	socket, err := net.Listen("unix", r.path("in/s"))
	r.Check(err)
	defer socket.Close()
	const special = " --exclude dangling --exclude loop --exclude s"
	r.cp(1, "-r in @/all", "could not copy 3 files", "--exclude")
	r.cp(0, "-r in @/some --exclude .git/* --exclude *.pt"+special, "Copied 2 files", "Left out 6 paths")
	r.cp(0, "-r @/some some")
	r.has("some", files{"d/.git/config": "2", "d/c,d": "5"})
	r.cp(0, "-r in @/some --exclude .git --exclude d/"+special, "Copied 1 file")
	r.cp(0, "-r @/some some --exclude d", "Copied 1 file", "Left out 2 paths")
	r.cp(2, "-r in @/all --exclude config"+special, `write "**/config"`)

	r.put("all/d", "") // some programs mark a folder like this
	r.cp(1, "-r @/all clash", "--exclude")
	if out := r.cp(0, "-r @/all out --exclude d --exclude *.git/* --exclude d/c,d", "Left out 4 paths"); strings.Contains(out, "Warning") {
		r.Error(out)
	}
	r.cp(0, "@/all/d/b.pt out --exclude b.*", "Left out 1 path ")
	r.has("out", files{"a.pt": "3", "d/b.pt": "4"})
	r.cp(0, "in/d/b.pt @ --exclude b.*", "Left out 1 path ")
	r.cp(2, "-r in @ --exclude [z-a]", "matches nothing")
}

func testDryRun(r *rig) {
	r.write("local", files{"same": "same", "differs": "local", "only here": "12", ".objstore-cp-0123456789abcdef.partial": ""})
	r.Check(os.Mkdir(r.path("local/hollow"), 0o755))
	for key, content := range (files{"same": "same", "differs": "store", "new/\x1b": "1", "empty/": ""}) {
		r.put(key, content)
	}
	r.before(func(q *http.Request) {
		if q.Method == http.MethodPut || q.URL.Query().Has("uploads") || q.Header.Get("Range") != "" {
			r.Errorf("a dry run sent %s %s", q.Method, q.URL)
		}
	})
	before, bucket := r.snapshot("."), "s3://"+r.bucket
	r.cp(0, "-r local @ --dryrun", "Would copy 2 files, 7 B", "Skipped 1 file ",
		"(dryrun) upload: local/differs to "+bucket+"/differs (replaces it)\n", `"local/only here" to "`+bucket+"/only here\"\n")
	r.cp(0, "-r @ local --dry-run", "Would copy 2 files, 6 B", "Skipped 1 file ",
		"(dryrun) download: "+bucket+"/differs to local/differs (replaces it)\n", ` to "local/new/\x1b"`+"\n")
	r.cp(0, "-r @ absent/folder --dry-run", "Would copy 3 files")
	r.cp(0, "@/same absent/ --dry-run", "/same to absent/same\n")
	r.cp(0, "@/same - --dry-run", "/same to -\n")
	r.cp(1, "-r @ local/same --dry-run", "not a directory")
	r.cp(3, "@/absent local --dry-run")
	if !maps.Equal(r.snapshot("."), before) {
		r.Error("a dry run changed local files")
	}
	r.link("local/new", "hollow")
	r.cp(1, "-r @ local --dry-run", "is a symbolic link")
}

// objects returns the contents of the objects below a prefix.
func (r *rig) objects(prefix string) files {
	var listing struct{ Contents []struct{ Key string } }
	_, document := r.Call(r.store, http.MethodGet, r.bucket, "list-type=2&prefix="+url.QueryEscape(prefix), "")
	r.Check(xml.Unmarshal(document, &listing))
	all := files{}
	for _, o := range listing.Contents {
		_, content := r.Call(r.store, http.MethodGet, r.bucket+"/"+o.Key, "", "")
		all[strings.TrimPrefix(o.Key, prefix)] = string(content)
	}
	return all
}

// showsTotal requires a total and an ETA on a terminal, while the copy stands still after some requests with data.
func (r *rig) showsTotal(line string, served int64, total string) {
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	r.Check(err)
	defer screen.Close()
	r.Check(unix.IoctlSetPointerInt(int(screen.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(screen.Fd()), unix.TIOCGPTN)
	r.Check(err)
	terminal, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_WRONLY|unix.O_NOCTTY, 0)
	r.Check(err)
	var requests atomic.Int64
	r.through(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		hasData := stores.WritesObject(q) || (isBatch(q) && strings.HasPrefix(line, "-r @"))
		if hasData && requests.Add(1) > served {
			<-r.Context().Done()
			return
		}
		pass.ServeHTTP(w, q)
	})
	cmd := r.command(line + " --concurrency 1")
	cmd.Stderr, r.endpoint = terminal, r.store.URL
	r.Check(cmd.Start())
	r.Check(terminal.Close())
	kill := func() { _ = cmd.Process.Kill() }
	defer time.AfterFunc(time.Minute, kill).Stop()
	defer cmd.Wait() //nolint:errcheck // it is killed
	defer kill()
	for lines, text := bufio.NewReader(screen), ""; !strings.Contains(text, total) || !strings.Contains(text, "ETA"); {
		last := text
		if text, err = lines.ReadString('\r'); err != nil {
			r.Fatalf("%s showed no %q with an ETA, but %q", line, total, last)
		}
	}
}
