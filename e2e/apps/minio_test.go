package apps

import (
	"strings"

	"objstore/internal/test/testenv"
)

// testMinioExtensions uses the bucket "minio", whose keys overlap MinIO's admin paths.
func testMinioExtensions(f *fixture) {
	mc, bucket := testenv.AppTool(f, "conda/bin/mc"), "store/"+f.bucket
	f.env = append(f.env, "MC_UPDATE=off", "MINIO_UPDATE=off")
	f.run(mc, "alias", "set", "--", "store", f.endpoint, f.cluster.AccessKey, f.cluster.SecretKey)
	f.requireContains(f.refused(mc, "admin", "policy", "list", "store"), "objstore admin")
	f.python("minio_py.py")
	f.requireContains(f.refused(mc, "admin", "user", "add", "store", "dana", "a-long-secret"), "objstore admin")
	f.requireContains(f.refused(mc, "quota", "set", bucket, "--size", "1GiB"), "objstore admin")
	f.requireContains(f.refused(mc, "encrypt", "info", bucket), "configuration was not found")
	f.requireTree(f.readObjects(""), tree{"kept": []byte("data")})

	files := tree{"v3/info": []byte("a key"), escapedKey: []byte("tagged")}
	f.writeTree("source", files)
	f.run(mc, "mirror", "--preserve", "source", bucket+"/admin")
	f.run(mc, "mirror", "--preserve", "--overwrite", "source", bucket+"/admin") // must add no version
	f.run(mc, "mirror", "--preserve", bucket+"/admin", bucket+"/copy")
	f.requireTree(f.readObjects("copy/"), files)
	f.requireBytes("mc diff", f.run(mc, "diff", bucket+"/admin", bucket+"/copy"), nil)
	f.run(mc, "tag", "set", bucket+"/admin/"+escapedKey, "a=b")
	for flag, key := range map[string]string{"--tags": "admin/" + escapedKey, "--metadata": "kept"} {
		if got := strings.TrimSpace(string(f.run(mc, "find", bucket, flag, "a=b"))); got != bucket+"/"+key {
			f.Errorf("mc find %s printed %q, want %s", flag, got, key)
		}
	}
	stat := f.run(mc, "stat", bucket)
	for _, want := range []string{"Total size: 26 B", "Objects count: 5", "Versions count: 5"} {
		f.requireContains(stat, want)
	}
}
