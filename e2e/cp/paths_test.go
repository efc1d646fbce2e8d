package cp

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"syscall"

	"objstore/internal/test/testrand"
)

func testPaths(r *rig) {
	r.write("in", files{"a.html": "a"})
	for _, line := range []string{"in/a.html @", "in/a.html @/1/", "in/a.html @/12", "in @/3 --recursive", "-r in/ @/4/"} {
		r.cp(0, line, "Copied 1 file ", "1 B by HTTP")
	}
	r.cp(0, "-r @ all")
	r.has("all", files{"a.html": "a", "1/a.html": "a", "12": "a", "3/a.html": "a", "4/a.html": "a"})
	for _, line := range []string{"@/12 out/new/", "@/12 out", "@/12 out/named", "-r @/1 out/r", "-r @/12 out/one"} {
		r.cp(0, line)
	}
	r.has("out", files{"new/12": "a", "12": "a", "named": "a", "r/a.html": "a", "one": "a"})
	if h, _ := r.Call(r.store, http.MethodHead, r.bucket+"/12", "", ""); h.Get("Content-Type") != "text/html" {
		r.Errorf("the headers are %v", h)
	}
	if out := r.cp(0, "-q @/12 ."); out != "" {
		r.Errorf("-q printed %q", out)
	}
	r.cp(2, "in @", "pass -r")
	r.cp(2, "@/1 out", "pass -r")
	r.cp(2, "@/12 @/13", "must be local")
	r.cp(3, "absent @")
	r.cp(3, "-r @/absent out")
	r.cp(3, "@/1/* out", "no wildcard")
	r.cp(1, "-r in s3://absent", "no bucket")
	r.store.SecretKey = "another-secret"
	r.cp(1, "-r in @", "SignatureDoesNotMatch")
}

func testTree(r *rig) {
	tree := files{"empty": "", "a b+c%41?#&=*\\": "1", "ü/日本/\x01\x1b\n": "2", "-/ ": "3", "..a/...": "4", strings.Repeat("n", 255): "5"}
	for i := len(tree); i < 1100; i++ { // two pages of a listing
		tree[fmt.Sprintf("d%d/e%d/%d", i%3, i%5, i)] = string(testrand.Bytes(i, i))
	}
	r.write("in", tree)
	r.Check(os.MkdirAll(r.path("in/hollow/folder"), 0o755))
	r.cp(0, "-r in @/p+%", "Copied 1100 files")
	r.showsTotal("-r in @/stalled --exclude empty", 20, "20/1099 files (590 KiB)")
	r.showsTotal("-r @/p+% stalled --exclude empty", 1, "128/1099 files (590 KiB)")
	requests := r.countRequests()
	r.cp(0, "-r @/p+% out", "Copied 1100 files")
	r.has("out", tree)
	r.has("out/hollow/folder", files{})
	r.cp(0, "-r @/p+% out", "Skipped 1100 files")
	r.cp(0, "-r in @/p+%", "Skipped 1100 files")
	if n := requests.Load(); n > 42 {
		r.Errorf("a download and two reruns took %d requests", n)
	}
}

func testRerun(r *rig) {
	tree := files{"same": "same", "small": "old", "large\x01": string(testrand.Bytes(partBytes+70_000, 1))}
	r.write("in", tree)
	r.cp(0, "-r in @")
	r.cp(0, "-r @ out")
	r.cp(0, "-r in @", "Skipped 3 files")
	r.cp(0, "-r @ out", "Skipped 3 files")
	tree["small"], tree["large\x01"] = "new", tree["large\x01"][:partBytes]+string(testrand.Bytes(70_000, 2))
	r.write("in", tree)
	r.Check(os.Chmod(r.path("out/small"), 0o600))
	r.cp(0, "-r in @", "Copied 2 files", "Skipped 1 file ")
	r.cp(0, "-r @ out", "Copied 2 files", "Skipped 1 file ")
	r.has("out", tree)
	if info, err := os.Stat(r.path("out/small")); err != nil || info.Mode() != 0o600 {
		r.Errorf("a private file became %v, %v", info, err)
	}
}

func testSourceLinks(r *rig) {
	r.write(".", files{"in/a": "a", "other/b": "b", "in/.objstore-cp-0123456789abcdef.partial": "x"})
	for name, to := range map[string]string{"file": "a", "dir": "../other", "loop": ".", "dangling": "absent"} {
		r.Check(os.Symlink(to, r.path("in/"+name)))
	}
	r.cp(0, "-r in @/plain --no-follow-symlinks")
	r.Check(syscall.Mkfifo(r.path("in/pipe"), 0o600))
	r.write("in", files{"\xff": "x"})
	r.cp(1, "-r in @", "in/loop", "in/dangling", "in/pipe", "UTF-8", "could not copy 4 files")
	r.cp(0, "-r @ out")
	r.has("out", files{"plain/a": "a", "a": "a", "file": "a", "dir/b": "b"})
}

func testEscapes(r *rig) {
	r.write("top", files{"outside/kept": "kept", "out/real/file": "old"})
	for name, to := range map[string]string{"up": "../outside", "abs": r.path("top/outside"), "link": "../outside/kept", "in": "real"} {
		r.Check(os.Symlink(to, r.path("top/out/"+name)))
	}
	refused := []string{"../outside/kept", "a/../../x", "/x", "a//b", "./x", "up/kept", "up/new/x", "abs/x", "link", "real", "real/file/x", "data/", "in/file"}
	for _, key := range append(refused, "real/ok") {
		r.put("p/"+key, "new")
	}
	r.cp(1, "-r @/p top/out", fmt.Sprintf("could not copy %d files", len(refused)))
	r.has("top", files{"outside/kept": "kept", "out/real/file": "old", "out/real/ok": "new"})
	r.cp(1, "@/p/a//b top/out/link", "is a symbolic link")
	r.has("top/outside", files{"kept": "kept"})
	r.cp(0, "@/p/a//b top/out/up/kept") // the user may name any key and any folder
	r.has("top/outside", files{"kept": "new"})
}

func testProfile(r *rig) {
	secure := httptest.NewTLSServer(r.store.Through(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		pass.ServeHTTP(w, q)
	}))
	defer secure.Close()
	profile := "endpoint_url = " + secure.URL + "\ncredential_process = cat keys.json\n"
	r.write(".", files{
		"ca.pem":      string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})),
		"keys.json":   fmt.Sprintf(`{"Version":1,"AccessKeyId":%q,"SecretAccessKey":%q}`, r.store.AccessKey, r.store.SecretKey),
		".aws/config": "[profile bare]\n" + profile + "[profile full]\nca_bundle = ca.pem\n" + profile,
	})
	r.endpoint, r.store.SecretKey = "", "another-secret"
	r.cp(0, "ca.pem @ --profile full")
	r.cp(1, "ca.pem @ --profile bare", "--ca-bundle")
	r.cp(0, "ca.pem @ --profile bare --ca-bundle ca.pem")
	r.cp(0, "ca.pem @ --profile bare --endpoint-url "+r.store.URL)
}
