package migrate

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"

	"objstore/e2e/internal/release"
	"objstore/internal/test/stores"
)

// Unicode 16 added this letter, so Go 1.26 quotes it in another way than Go 1.27.
const newLetter = "\U000105C0"

// Release 0.5 made its digests only if Go 1.26 built it. E2E_MIGRATE_BINARY names such a binary.
// Without one, the tests of the package copier have the stamps that it made.
func copiesWithNewCharacters(r *rig) {
	binary := cmp.Or(os.Getenv("E2E_MIGRATE_BINARY"), release.MustBinary(r, release.Last))
	_, r.old = r.StartCluster() // MinIO refuses the letter in tags.
	const key = "unicode/" + newLetter + "/k"
	fill := func(version string) {
		r.Put(r.old, key, version)
		r.Put(r.old, "unicode/headers", version, "X-Amz-Meta-Note", newLetter)
		r.Set(r.old, "unicode/tagged", "tagging", stores.TagSet(newLetter+version, "v"))
		r.Set(r.old, "unicode", "tagging", stores.TagSet("t", newLetter+version))
		r.Set(r.old, "unicode", "lifecycle", "<LifecycleConfiguration><Rule><ID>r</ID><Status>Enabled</Status><Filter><Prefix>"+newLetter+
			"</Prefix></Filter><Expiration><Days>9"+version+"</Days></Expiration></Rule></LifecycleConfiguration>")
		r.Set(r.old, "unicode", "policy", fmt.Sprintf(`{"Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:GetObject",`+
			`"Resource":"arn:aws:s3:::unicode/%s%s/*"}]}`, newLetter, version))
	}
	r.Put(r.old, "unicode", "")
	r.Put(r.old, "unicode/tagged", "x", "X-Amz-Tagging", url.QueryEscape(newLetter)+"=v")
	fill("1")
	folder := "old/unicode/" + newLetter
	for _, args := range [][]string{{"old/unicode"}, {folder, "--to=renamed/v1"}, {folder, "--to=finished", "--finish"}} {
		r.Exec(0, r.command(binary, append([]string{"migrate", "--dir", r.cluster.Dir}, args...)...))
	}
	r.settled(0, "--delete", "--dry-run") // A real run would store new digests of the settings.

	fill("2")
	if c := r.counted(0); c != (counts{Versions: 2, Updated: 1, Settings: 3}) {
		r.Errorf("%+v, want two replaced copies, one change of tags and three settings", c)
	}
	r.holds(key, "", "2")
	r.holds("unicode/headers", "", "2")
	if _, tags := r.Call(r.new, http.MethodGet, "unicode/tagged", "tagging", ""); strings.Contains(string(tags), newLetter+"1") {
		r.Errorf("the copy has kept its old tag: %s", tags)
	}
	r.migrateFrom(0, folder, "--to=renamed/v1")
	r.holds("renamed/v1/k", "", "2")
	if _, refusal := r.Exec(1, r.command(r.cluster.Binary, "migrate", folder, "--to=finished", "--dir", r.cluster.Dir)); !strings.Contains(refusal, "was finished") {
		r.Error(refusal)
	}

	// A user's edit is still no copy, although it carries the stamp along.
	h, _ := r.Call(r.new, http.MethodHead, key, "", "")
	r.Put(r.new, key, "edited", "X-Amz-Meta-Objstore-Source", h.Get("X-Amz-Meta-Objstore-Source"))
	r.Mentions(r.migrate(1), "written or deleted here")
}
