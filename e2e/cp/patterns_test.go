package cp

import (
	"encoding/binary"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"objstore/internal/test/testenv"
	"objstore/internal/test/testrand"
)

func testPatternSlips(r *rig) {
	r.write("run", files{".env": "secret", "model": "1", "step-1/optim/a": "2", "step-1/model": "3"})
	r.link("latest", "run")
	for i, flags := range []string{"run @/%d --exclude ./.env", "run @/%d --exclude " + r.path("run/.env"), "run/ @/%d --exclude run//.env",
		"latest @/%d --exclude " + r.path("run/.env"), r.path("run") + " @/%d --exclude ./run/.env"} {
		r.cp(0, "-r "+fmt.Sprintf(flags, i)+" --exclude step-*/optim/")
		if got := r.objects(fmt.Sprint(i, "/")); !maps.Equal(got, files{"model": "1", "step-1/model": "3"}) {
			r.Errorf("%s uploaded %q", flags, got)
		}
	}
	for _, pattern := range []string{"=", " .env,optim", " {.env,optim}", " ~/run/.env", " ../elsewhere/.env", " optim", ` \.env`} {
		r.cp(2, "-q -r run @/refused --exclude"+pattern, "--exclude")
		r.cp(2, "-q -r @/0 refused --exclude"+strings.Replace(pattern, " optim", " ste?-1/*,x", 1), "--exclude")
	}
	r.write("shop", files{"a.json": "1", "shop/b.json": "2"})
	r.cp(2, "-r shop @/refused --exclude shop/*.json", "two meanings")
	r.cp(2, "-r run @/refused --exclude --dry-run", "is a flag")
	r.cp(2, "run/.env @/refused/ --exclude .env,x")
	if _, err := os.Stat(r.path("refused")); err == nil || len(r.objects("refused")) > 0 {
		r.Error("a refused command has copied something")
	}
	r.cp(0, "run/.env @/single/ --exclude run/.env", "Left out 1 path")
	r.cp(0, "@/0/model single/ --exclude @/0/model", "Left out 1 path")
	if out, warning := r.Exec(0, r.command("-q -r run @/all --exclude *.tmp")); out != "" || !strings.Contains(warning, `"*.tmp" matched nothing`) {
		r.Errorf("with -q, the output is %q and %q", out, warning)
	}
}

// glob is the plain definition of a pattern.
func glob(pattern, name string) bool {
	switch {
	case pattern == "":
		return name == "" || name[0] == '/' // A folder's contents go with it.
	case pattern == "/":
		return strings.HasPrefix(name, "/")
	case strings.HasPrefix(pattern, "**/"):
		_, below, nested := strings.Cut(name, "/")
		return glob(pattern[3:], name) || (nested && glob(pattern, below))
	case pattern[0] == '*':
		return glob(pattern[1:], name) || (name != "" && glob(pattern, name[1:]))
	case name == "":
		return false
	case strings.HasPrefix(pattern, "[a-b]"):
		return (name[0] == 'a' || name[0] == 'b') && glob(pattern[5:], name[1:])
	}
	return (pattern[0] == '?' || pattern[0] == name[0]) && glob(pattern[1:], name[1:])
}

// randomPattern changes some elements of a path into wildcards, and may cut it off at a folder.
func randomPattern(rng *rand.Rand, file string) string {
	elements := strings.Split(file, "/")
	kept := 1 + rng.IntN(len(elements))
	end := ""
	if kept < len(elements) {
		end = []string{"", "/", "/*"}[rng.IntN(3)]
	}
	elements = elements[:kept]
	for i, e := range elements {
		elements[i] = []string{e, e, e, e[:1] + "*", "*" + e[len(e)-1:], "?" + e[1:], "[a-b]" + e[1:]}[rng.IntN(7)]
	}
	if rng.IntN(5) == 0 {
		elements = []string{"**", elements[kept-1]}
	}
	return strings.Join(elements, "/") + end
}

// watchOpens returns a function that lists the files below a folder that have been opened since.
func (r *rig) watchOpens(dir string) func() []string {
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	r.Check(err)
	folders := map[int32]string{}
	r.Check(fs.WalkDir(os.DirFS(r.path(dir)), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || !e.IsDir() {
			return err
		}
		watch, err := unix.InotifyAddWatch(fd, filepath.Join(r.path(dir), name), unix.IN_OPEN)
		folders[int32(watch)] = name
		return err
	}))
	return func() (opened []string) {
		defer unix.Close(fd)
		events := make([]byte, 1<<20)
		n, _ := unix.Read(fd, events) // There may be none.
		for events = events[:max(n, 0)]; len(events) > 0; {
			var e unix.InotifyEvent
			size, err := binary.Decode(events, binary.NativeEndian, &e)
			r.Check(err)
			if e.Mask&unix.IN_ISDIR == 0 {
				opened = append(opened, path.Join(folders[e.Wd], unix.ByteSliceToString(events[size:][:e.Len])))
			}
			events = events[size+int(e.Len):]
		}
		return opened
	}
}

// Each round copies a tree up, down and into another cluster, with the same patterns in different spellings.
func testRandomPatterns(r *rig) {
	rng, rounds := rand.New(testrand.Stream(r)), 12
	if testenv.Soak() {
		rounds = 500
	}
	cluster, second := r.StartCluster()
	migrated := &rig{Rig: r.Rig, store: second, bucket: r.bucket}
	pick := func(from ...string) string { return from[rng.IntN(len(from))] }
	for round := range rounds {
		tree := files{}
		for range 12 {
			name := ""
			for range rng.IntN(3) {
				name += pick("a", "bb", ".git", "step-1", "x.pt") + "/"
			}
			tree[name+pick(".env", "ab", "b.pt", "c d", "model")] = "new"
		}
		names := slices.Sorted(maps.Keys(tree))
		patterns := []string{randomPattern(rng, pick(names...)), randomPattern(rng, pick(names...))}
		wanted, local := maps.Clone(tree), maps.Clone(tree)
		for _, name := range names {
			if glob(patterns[0], name) || glob(patterns[1], name) {
				delete(wanted, name)
				local[name] = "old"
			}
		}
		// run reports whether the command has copied. Only a pattern that selects all files or none may be refused.
		run := func(args, spellings []string) bool {
			mayRefuse := len(wanted) == 0
			for _, pattern := range patterns {
				args = append(args, "--exclude="+pick(append(spellings, "", "./")...)+pattern)
				mayRefuse = mayRefuse || !slices.ContainsFunc(names, func(name string) bool { return glob(pattern, name) })
			}
			cmd := r.command("")
			cmd.Args = append(cmd.Args[:1], args...)
			cmd.Env = append(cmd.Env, r.store.Alias("old"))
			out, err := cmd.CombinedOutput()
			if err != nil && (cmd.ProcessState.ExitCode() != 2 || !mayRefuse) {
				r.Fatalf("round %d: %q on %q: %v\n%s", round, args, names, err, out)
			}
			return err == nil
		}
		check := func(what string, copied bool, got, want, untouched files, opened []string) {
			if !copied {
				want = untouched
			}
			if !maps.Equal(got, want) || slices.ContainsFunc(opened, func(name string) bool { return local[name] == "old" }) {
				r.Fatalf("round %d: %s with %q gave %q and opened %q, expected %q", round, what, patterns, got, opened, want)
			}
		}
		in, out := fmt.Sprint("in", round), fmt.Sprint("out", round)
		url := fmt.Sprintf("s3://%s/%d/", r.bucket, round)
		r.write(in, tree)
		opens := r.watchOpens(in)
		copied := run([]string{"cp", "-r", in, url}, []string{in + "/", r.path(in) + "/", url})
		check("the upload", copied, r.objects(fmt.Sprint(round, "/")), wanted, files{}, opens())

		r.cp(0, "-r "+in+" "+url)
		old := files{}
		for _, name := range names {
			old[name] = "old"
		}
		r.write(out, old)
		opens = r.watchOpens(out)
		folder := fmt.Sprint(round, "/")
		copied = run([]string{"cp", "-r", url, out}, []string{out + "/", r.path(out) + "/", url, folder, r.bucket + "/" + folder})
		opened := opens()
		check("the download", copied, r.read(out), local, old, opened)

		if round == 0 {
			r.Call(second, http.MethodPut, r.bucket, "", "")
		}
		source := "old/" + r.bucket + "/" + folder
		copied = run([]string{"migrate", source, "--dir", cluster.Dir}, []string{source, url, folder, r.bucket + "/" + folder})
		check("the migration", copied, migrated.objects(folder), wanted, files{}, nil)
	}
}
