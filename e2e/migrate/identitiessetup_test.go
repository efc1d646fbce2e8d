package migrate

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// minioPolicy returns a document. Each statement is "EFFECT ACTION,… RESOURCE,… [CONDITION]", and a !
// before the resources negates them.
func minioPolicy(statements ...string) json.RawMessage {
	list := func(prefix, items string) string {
		return `["` + prefix + strings.ReplaceAll(items, ",", `","`+prefix) + `"]`
	}
	var parts []string
	for _, s := range statements {
		f := strings.SplitN(s, " ", 4)
		element := "Resource"
		if f[2][0] == '!' {
			element, f[2] = "NotResource", f[2][1:]
		}
		s = fmt.Sprintf(`"Effect":%q,"Action":%s,%q:%s`, f[0], list("s3:", f[1]), element, list("arn:aws:s3:::", f[2]))
		if len(f) == 4 {
			s += `,"Condition":{` + f[3] + "}"
		}
		parts = append(parts, "{"+s+"}")
	}
	return json.RawMessage(`{"Version":"2012-10-17","Statement":[` + strings.Join(parts, ",") + "]}")
}

// minioPolicies each get a user of the same name.
func minioPolicies() map[string]json.RawMessage {
	const all = "Allow * *"
	return map[string]json.RawMessage{
		"slash-star":  minioPolicy("Allow ListBucket,GetObject,HeadBucket,ListenBucketNotification data/*"),
		"suffix":      minioPolicy("Allow * *-logs,dat?,*.csv"),
		"deny-bucket": minioPolicy(all, "Deny * data/*", "Deny ListAllMyBuckets *"),
		"deny-folder": minioPolicy(all, "Deny GetObject,DeleteObject,GetObjectTagging,PutObjectTagging data/secret/*"),
		"deny-void":   minioPolicy(all, "Deny GetObject data,DATA/*"),
		"deny-other":  minioPolicy(all, "Deny * !data,data/home/*"),
		"deny-old":    minioPolicy(all, "Deny GetObjectVersion,DeleteObjectVersion data/secret/*"),
		"versions":    minioPolicy("Allow GetObjectVersion,DeleteObjectVersion,GetObjectVersionTagging,ListBucketVersions data*"),
		"read-only":   minioPolicy("Allow DeleteObject,GetObjectTagging,PutObjectTagging,GetBucketPolicy data/*"),
		"home": minioPolicy("Allow GetObject data/home/${aws:username}/*", "Allow PutObject data/home/${aws:userid}/*",
			`Allow ListBucket data "StringLike":{"s3:prefix":"home/${aws:username}/*"}`),
		"named": minioPolicy(`Allow GetObject web-logs/* "StringEquals":{"aws:username":"ann"}`),
		"tags": minioPolicy("Allow GetObject,PutObject,DeleteObject *",
			`Deny GetObject,PutObject * "StringEquals":{"s3:ExistingObjectTag/class":"secret"}`),
		"missing-keys": minioPolicy(`Allow GetObject * "StringEquals":{"s3:versionid":""}`, "Allow GetBucketLocation *",
			`Allow ListBucket * "NumericNotEquals":{"s3:max-keys":"7"}`,
			`Allow PutObject * "ForAllValues:StringNotEquals":{"s3:RequestObjectTagKeys":"other"}`),
	}
}

// Keys that objstore's own would never look like.
const mailKey, wideKey = "svc.backup@corp", "corp:a+b"

// createIdentities fills MinIO, and returns the secrets by access key. One mc command for each
// identity would take a minute.
func (r *rig) createIdentities() map[string]string {
	type table = map[string]any
	attached := map[string]string{mailKey: "readwrite", wideKey: "readwrite", "reader": "readonly",
		"writer": "writeonly", "root": "consoleAdmin", "doctor": "diagnostics", "ann": "home,named",
		"Ann": "home,named", "member": "", "nobody": "", "off": "readwrite", "off-member": "readwrite",
		"leaver": "readwrite", "joiner": "readonly"}
	for name := range minioPolicies() {
		attached[name] = name
	}
	secrets := map[string]string{}
	users := table{}
	mappings := table{}
	accounts := table{}
	for name, policies := range attached {
		secrets[name] = fmt.Sprintf("hunter%02d", len(secrets))
		if name == wideKey {
			secrets[name] = "hunter pass/wörd"
		}
		users[name] = table{"secretKey": secrets[name], "status": "enabled"}
		if policies != "" {
			mappings[name] = table{"policy": policies}
		}
	}
	users["off"] = table{"secretKey": secrets["off"], "status": "disabled"}
	account := func(name, parent string, statements ...string) table {
		secrets[name] = fmt.Sprintf("hunter%02d", len(secrets))
		a := table{"parent": parent, "accessKey": name, "secretKey": secrets[name], "status": "on"}
		if len(statements) > 0 {
			a["sessionPolicy"] = minioPolicy(statements...)
		}
		accounts[name] = a
		return a
	}
	expiry := time.Now().Add(48 * time.Hour)
	account("sa-inherits", "ann")["expiration"] = expiry
	account("sa-blank", "ann")["sessionPolicy"] = table{}
	maps.Copy(account("sa-blank-expires", "ann"), table{"sessionPolicy": table{}, "expiration": expiry})
	account("sa-wider", "ann", "Allow GetObject,DeleteObject *", `Allow ListBucket * "StringLike":{"s3:prefix":"home/*"}`)
	account("sa-narrower", "member", "Allow * *.csv,data/secret/*", "Deny PutObject web-logs/*")
	account("sa-off", mailKey)
	account("sa-of-off", "off")
	account("sa-of-off-member", "off-member")
	account("sa-root", r.old.AccessKey)
	account("sa-root-limited", r.old.AccessKey, "Allow GetObject,ListBucket data/*")

	var archive bytes.Buffer
	z := zip.NewWriter(&archive)
	for name, content := range (table{
		"policies": minioPolicies(), "users": users, "svcaccts": accounts, "user_mappings": mappings,
		"groups":         table{"dev team": table{"members": []string{"member"}}, "closed": table{"members": []string{"off-member"}}},
		"group_mappings": table{"dev team": table{"policy": "deny-folder"}, "closed": table{"policy": "readonly"}},
	}) {
		w, err := z.Create("iam-assets/" + name + ".json")
		r.Check(err)
		r.Check(json.NewEncoder(w).Encode(content))
	}
	r.Check(z.Close())
	r.Check(os.WriteFile(filepath.Join(r.Home, "setup.zip"), archive.Bytes(), 0o600))
	r.mc("admin", "cluster", "iam", "import", "old", "setup.zip")
	r.mc("admin", "group", "disable", "old", "closed")
	r.mc("admin", "user", "svcacct", "disable", "old", "sa-off")
	return secrets
}
