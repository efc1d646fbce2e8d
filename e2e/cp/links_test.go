package cp

import (
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"objstore/internal/test/testenv"
	"objstore/internal/test/testrand"
)

func (r *rig) link(name, to string) {
	r.Check(os.MkdirAll(filepath.Dir(r.path(name)), 0o755))
	r.Check(os.Symlink(to, r.path(name)))
}

func testCheckpointLinks(r *rig) {
	r.write(".", files{"there/step-100/model": "100", "there/step-200/model": "200", "ck/step-100/model": "100"})
	r.link("there/latest", "step-200")
	r.link("ck/latest", "step-100")
	r.cp(0, "-r there @")
	want := files{"step-100/model": "100", "step-200/model": "200"}
	for range 2 {
		r.cp(1, "-r @ ck", `"ck/latest" is a symbolic link`, "could not copy 1 file")
		r.has("ck", want)
	}
	r.cp(0, "-r @ ck --exclude latest/*")

	r.put("latest/model", "100") // it equals the file behind the link only until that is replaced
	r.put("step-100/model", "101")
	r.cp(1, "-r @ ck --concurrency 1", `"ck/latest" is a symbolic link`)
	want["step-100/model"] = "101"
	r.has("ck", want)

	r.Check(os.Remove(r.path("ck/latest")))
	r.link("mounted", "ck")
	r.cp(0, "-r @ mounted", "Copied 1 file ") // the user named this link
	want["latest/model"] = "100"
	r.has("ck", want)
}

func testHuggingFaceCache(r *rig) {
	blobs := files{"blobs/1": "config", "blobs/2": string(testrand.Bytes(2 << 20))}
	r.write("hub", blobs)
	r.link("hub/snapshots/a/config", "../../blobs/1")
	r.link("hub/snapshots/a/model", "../../blobs/2")
	r.cp(0, "-r hub/snapshots/a @/bare --no-follow-symlinks", "Left out 2 symbolic links")
	r.cp(0, "-r hub @/hub")
	r.cp(0, "-r @/hub hub", "Skipped 4 files")
	r.cp(0, "-r @/hub/snapshots/a hub/snapshots/a", "Skipped 2 files")
	r.cp(0, "@/hub/blobs/1 hub/snapshots/a/config", "Skipped 1 file ")
	r.cp(1, "@/hub/blobs/2 hub/snapshots/a/config", "is a symbolic link")
	r.has("hub", blobs)
	r.Check(os.RemoveAll(r.path("hub/blobs")))
	r.cp(0, "-r @/hub hub", "Copied 2 files", "Skipped 2 files")
	r.has("hub", blobs)
}

// entry is everything about a path that a download must keep, unless a key names it.
type entry struct {
	mode     fs.FileMode
	uid, gid uint32
	content  string // of a link, its target
	inode    uint64
	modified int64 // of a regular file
}

func (r *rig) snapshot(dir string) map[string]entry {
	all := map[string]entry{}
	r.Check(filepath.Walk(r.path(dir), func(name string, info fs.FileInfo, err error) error {
		r.Check(err)
		stat := info.Sys().(*syscall.Stat_t)
		e := entry{mode: info.Mode(), uid: stat.Uid, gid: stat.Gid, inode: stat.Ino}
		if info.Mode().IsRegular() {
			content, err := os.ReadFile(name)
			r.Check(err)
			e.content, e.modified = string(content), info.ModTime().UnixNano()
		} else if info.Mode().Type() == fs.ModeSymlink {
			e.content, err = os.Readlink(name)
		}
		all[strings.TrimPrefix(name, r.Home+"/")] = e
		return err
	}))
	return all
}

// randomTrees draws from few names and bodies, so that paths clash and files are often equal.
type randomTrees struct {
	*rig
	*rand.Rand
}

func (r randomTrees) pick(choices ...string) string { return choices[r.IntN(len(choices))] }

func (r randomTrees) name() string {
	return r.pick("", "x/", "y/", "x/y/", "y/x/") + r.pick("a", "b", "c", "a", "b", "c", "x", "y")
}

// grow adds files, links of both kinds and, if special is set, named pipes. Links may lead into other.
func (r randomTrees) grow(dir, other string, special bool) {
	for range 4 + r.IntN(12) {
		name := r.path(dir + "/" + r.name())
		if _, err := os.Lstat(name); err == nil || os.MkdirAll(filepath.Dir(name), 0o755) != nil {
			continue
		}
		target := r.path(r.pick(dir, dir, other) + "/" + r.pick(r.name(), r.name(), "x", "y"))
		switch kind := r.IntN(12); {
		case kind < 2:
			relative, _ := filepath.Rel(filepath.Dir(name), target)
			r.Check(os.Symlink(r.pick(relative, relative, target), name))
		case kind < 4:
			_ = os.Link(target, name) // the target may be absent or a folder
		case kind == 4 && special:
			r.Check(syscall.Mkfifo(name, 0o600))
		default:
			body := r.pick("", "one", "two", "one", "two", "three", "three", strings.Repeat(r.pick("1", "2"), 1<<20+1))
			r.Check(os.WriteFile(name, []byte(body), fs.FileMode(0o600+0o40*r.IntN(2))))
			if os.Geteuid() == 0 {
				r.Check(os.Chown(name, r.IntN(3), r.IntN(3)))
			}
		}
	}
}

// testRandomTrees uploads a random tree, and downloads it onto another.
func testRandomTrees(rig *rig) {
	r := randomTrees{rig, rand.New(testrand.Stream(rig))}
	rounds := 25
	if testenv.Soak() {
		rounds = 1000
	}
	for round := range rounds {
		r.Check(os.RemoveAll(r.path("top")))
		for _, dir := range []string{"outside", "in", "out"} {
			r.Check(os.MkdirAll(r.path("top/"+dir), 0o755))
			r.grow("top/"+dir, "top/outside", dir == "out")
		}
		prefix := fmt.Sprintf("%d/", round)
		before := r.snapshot("top")
		_ = r.command("-r top/in @/" + prefix).Run() // links that are broken or loop fail it
		objects := r.objects(prefix)
		for key, content := range objects {
			if got, _ := os.ReadFile(r.path("top/in/" + key)); string(got) != content {
				r.Fatalf("round %d: %s was uploaded with other bytes", round, key)
			}
		}
		r.put(prefix, "") // so that the source exists
		_ = r.command("-r @/" + prefix + " top/out --dry-run").Run()
		if !maps.Equal(r.snapshot("top"), before) {
			r.Fatalf("round %d: an upload or a dry run changed local files", round)
		}
		for range 2 {
			download := r.command("-r @/" + prefix + " top/out")
			out, _ := download.CombinedOutput()
			after := r.snapshot("top")
			if problem := r.judge(objects, before, after, download.ProcessState.ExitCode(), string(out)); problem != "" {
				r.Fatalf("round %d: %s\nobjects: %.9q\nbefore: %.20v\n%s", round, problem, objects, before, out)
			}
			before = after
		}
	}
}

// judge compares a download with its promise, and returns the first difference.
func (r *rig) judge(objects files, before, after map[string]entry, status int, output string) string {
	want, failures := maps.Clone(before), 0
	for key, content := range objects {
		name := "top/out/" + key
		if isWritable(before, name) {
			for dir := path.Dir(name); want[dir] == (entry{}); dir = path.Dir(dir) {
				want[dir] = after[dir]
			}
			old, exists := before[name]
			if !strings.HasSuffix(name, "/") {
				e := after[name]
				e.content = content
				if exists {
					e.mode = old.mode
					e.uid, e.gid = old.uid, old.gid
				}
				want[name] = e
			}
		}
		holds := r.holds(name, content)
		if reported := strings.Contains(output, "/"+key+": "); !holds && !reported {
			return key + " is wrong, but was not reported"
		} else if !holds {
			failures++
		}
	}
	for _, name := range slices.Concat(slices.Collect(maps.Keys(want)), slices.Collect(maps.Keys(after))) {
		if after[name] != want[name] {
			return fmt.Sprintf("%s is %.20v, expected %.20v", name, after[name], want[name])
		}
	}
	if status != min(failures, 1) || strings.Count(output, "objstore: s3://") != failures {
		return fmt.Sprintf("status %d, with %d wrong files", status, failures)
	}
	return ""
}

// isWritable reports whether only folders lead to a path, and nothing but a regular file is there.
func isWritable(tree map[string]entry, name string) bool {
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if e, exists := tree[dir]; exists && !e.mode.IsDir() {
			return false
		}
	}
	return tree[name].mode.IsRegular()
}

// holds reports whether a program that opens the path finds the object.
func (r *rig) holds(name, content string) bool {
	info, err := os.Stat(r.path(name))
	if err != nil || strings.HasSuffix(name, "/") {
		return err == nil && info.IsDir()
	}
	if !info.Mode().IsRegular() {
		return false
	}
	got, err := os.ReadFile(r.path(name))
	return err == nil && string(got) == content
}
