package cp

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
)

const (
	day        = 24 * time.Hour
	expiryRule = "<Rule><Status>Enabled</Status><Filter>%s</Filter><Expiration>%s</Expiration></Rule>"
	lockRule   = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>" +
		"<Mode>%s</Mode><Days>%d</Days></DefaultRetention></Rule></ObjectLockConfiguration>"
)

// putAged stores a file in the folder in, and as an object that was written some time ago.
func (r *rig) putAged(key string, age time.Duration, header ...string) {
	r.write("in", files{key: "x"})
	r.put(key, "x", append(header, "X-Amz-Objstore-Last-Modified", time.Now().Add(-age).UTC().Format("2006-01-02T15:04:05.000Z"))...)
}

// uploads copies the folder in, and requires bodies for exactly these keys. It returns the output and the number of requests.
// With otherStore, the store does not say that it is objstore.
func (r *rig) uploads(keys string, otherStore bool, env ...string) (string, int) {
	r.Helper()
	requests := make(chan string, 1000)
	r.through(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		key := ""
		if stores.WritesObject(q) && !q.URL.Query().Has("retention") {
			key = strings.TrimPrefix(q.URL.Path, "/"+r.bucket+"/") + " "
		}
		requests <- key
		stores.Edit(w, q, pass, func(h http.Header, _ []byte) {
			if otherStore {
				h.Del("X-Objstore-Features")
				h.Del("Server")
			}
		})
	})
	cmd := r.command("-r in @")
	cmd.Env = append(cmd.Env, env...)
	out, _ := r.Exec(0, cmd)
	count := len(requests)
	got, want := files{}, files{}
	for range count {
		got[<-requests] = ""
	}
	for key := range strings.FieldsSeq(keys) {
		want[key+" "] = ""
	}
	delete(got, "")
	if fmt.Sprint(got) != fmt.Sprint(want) {
		r.Fatalf("bodies were sent for %v, expected %q:\n%s", got, keys, out)
	}
	return out, count
}

// newUser returns the variables of a new user who may read and write the bucket.
func (r *rig) newUser(flags ...string) []string {
	var key struct {
		AccessKey string `json:"access_key"`
		Secret    string `json:"secret_key"`
	}
	args := []string{"user", "add", r.bucket + fmt.Sprint(len(flags)), "--bucket", r.bucket, "--access", "read-write", "--json"}
	r.Check(json.Unmarshal([]byte(r.admin(append(args, flags...)...)), &key))
	return []string{"AWS_ACCESS_KEY_ID=" + key.AccessKey, "AWS_SECRET_ACCESS_KEY=" + key.Secret}
}

func (r *rig) admin(args ...string) string {
	out, _ := r.Exec(0, r.Command(testcluster.MustBinary(r.T), append(append([]string{"admin"}, args...), "--dir", r.dir)...))
	return out
}

func testExpiry(r *rig) {
	r.Set(r.store, r.bucket, "lifecycle=", "<LifecycleConfiguration>"+
		fmt.Sprintf(expiryRule, "<Prefix>days/</Prefix>", "<Days>20</Days>")+
		fmt.Sprintf(expiryRule, "<Prefix>date/</Prefix>", "<Date>2099-01-01T00:00:00Z</Date>")+
		fmt.Sprintf(expiryRule, "<Tag><Key>tmp</Key><Value>1</Value></Tag>", "<Days>2</Days>")+"</LifecycleConfiguration>")
	r.putAged("days/old", 16*day)
	r.putAged("days/recent", 23*time.Hour)
	r.putAged("date/old", 16*day)
	r.putAged("never/old", 16*day)
	r.putAged("never/tagged", time.Hour, "X-Amz-Tagging", "tmp=1")
	r.Check(os.Mkdir(r.path("in/days/empty"), 0o755))
	r.put("days/empty/", "", "X-Amz-Objstore-Last-Modified", time.Now().Add(-16*day).UTC().Format("2006-01-02T15:04:05.000Z"))
	r.cp(0, "-r in @ --dry-run", "Would copy 2 files")
	user := r.newUser() // It may not read the rules.
	r.uploads("days/old days/empty/ never/tagged", false, user...)
	if _, requests := r.uploads("", false, user...); requests > 3 {
		r.Errorf("a rerun took %d requests", requests)
	}

	r.Remove(r.store, r.bucket+"/days/old", "")
	r.putAged("days/old", 16*day)
	r.uploads("days/old date/old", true)
	r.uploads("", true)
}

func testRetention(r *rig) {
	r.bucket += "-locked"
	r.LockedBucket(r.store, r.bucket)
	until := func(left time.Duration) []string {
		return []string{"X-Amz-Object-Lock-Mode", "GOVERNANCE", "X-Amz-Object-Lock-Retain-Until-Date", time.Now().Add(left).UTC().Format(time.RFC3339)}
	}
	fill := func() {
		r.putAged("unlocked", 0)
		r.putAged("short", 16*day, until(4*day)...)
		r.putAged("enough", 16*day, until(19*day+time.Hour)...)
		r.putAged("longer", 16*day, until(40*day)...)
	}
	fill()
	r.uploads("", false) // There is no default yet.
	r.Set(r.store, r.bucket, "object-lock=", fmt.Sprintf(lockRule, "GOVERNANCE", 20))
	r.cp(0, "-r in @ --dry-run", "Would copy 2 files")
	user := r.newUser() // It may not set a retention.
	r.uploads("unlocked short", false, user...)
	r.uploads("", false, user...)

	r.Set(r.store, r.bucket, "object-lock=", fmt.Sprintf(lockRule, "GOVERNANCE", 30))
	out, _ := r.uploads("", true)
	r.Mentions(out, "Extended the retention of 3 files")
	h, _ := r.Call(r.store, http.MethodHead, r.bucket+"/short", "", "")
	if got, err := time.Parse(time.RFC3339, h.Get("X-Amz-Object-Lock-Retain-Until-Date")); err != nil || time.Until(got).Round(day) != 30*day {
		r.Errorf("the retention ends at %v, %v", got, err)
	}
	if out, _ = r.uploads("", false); strings.Contains(out, "Extended") {
		r.Error(out)
	}
	r.Set(r.store, r.bucket, "object-lock=", fmt.Sprintf(lockRule, "COMPLIANCE", 30))
	r.uploads("unlocked short enough longer", false, user...)

	r.write(".", files{"blind.json": `{"Version":"2012-10-17","Statement":{"Effect":"Deny","Action":"s3:GetObjectRetention","Resource":"*"}}`})
	r.admin("policy", "put", "blind", "blind.json")
	r.putAged("aged", 16*day)
	r.uploads("aged", false, r.newUser("--policy", "blind")...)
}

func testNewEncryption(r *rig) {
	r.write("in", files{"plain": "x", "kms": "x"})
	r.put("plain", "x")
	r.put("kms", "x", "X-Amz-Server-Side-Encryption", "aws:kms", "X-Amz-Checksum-Algorithm", "SHA256",
		"X-Amz-Checksum-Sha256", "LXEWQrcmsEQBYnyp+6wy9chTD7GQPMTbAiWHF5IaSIE=")
	r.uploads("", false)
	r.Set(r.store, r.bucket, "encryption=", "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>"+
		"<SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>")
	user := r.newUser()
	r.uploads("plain", false, user...)
	r.uploads("", false, user...)
}
