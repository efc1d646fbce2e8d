package events

import (
	"bytes"
	"compress/gzip"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

const targetSecret = "correct-horse"

// target runs objstore admin target, requires a status and a text, and returns the standard output.
func (r *rig) target(status int, text string, args ...string) string {
	r.Helper()
	out, errs := r.Exec(status, r.Command(r.cluster.Binary, append(append([]string{"admin", "target"}, args...), "--dir", r.cluster.Dir)...))
	r.Log(errs + out)
	if !strings.Contains(errs+out, text) || strings.Contains(errs+out, targetSecret) {
		r.Errorf("%q must mention %q, and no secret", args, text)
	}
	return out
}

func TestTargetsAreCheckedAndKeepTheirSecrets(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1)
	r.addS3Target()
	r.addSecretWebhook()
	r.checkNATSLogin()

	if out := r.objstore("admin", "cluster", "rotate-keys", "--now", "--allow-unsealed"); !bytes.Contains(out, []byte("\ningest\n")) {
		t.Errorf("rotate-keys does not list the target:\n%s", out)
	}
	r.Check(r.cluster.Stop())
	r.Check(r.cluster.Start(r.Context()))
	if out := r.objstore("admin", "info"); !regexp.MustCompile(`credentials of targets .*ingest.* must be replaced`).Match(out) {
		t.Errorf("the status does not list the target:\n%s", out)
	}
	r.target(0, "ingest", "check", "ingest")
	r.target(0, "rate 100MiB/s", "list")

	r.newBucket("photos", "ingest")
	r.target(1, "1 bucket (photos)", "remove", "ingest")
	r.findsNoSecret()
	r.target(0, "Removed", "remove", "ingest", "--force")
	r.target(0, "Removed", "remove", "dr")
	r.target(3, "there is no target", "check", "dr")
}

func (r *rig) addS3Target() {
	url := r.nodes[0].URL
	key := must.TempFile(r, string(r.objstore("admin", "user", "add", "dr", "--json", "--key-file",
		must.TempFile(r, `{"access_key":"dr-key","secret_key":"`+targetSecret+`"}`))))
	add := func(status int, text, url, key string) string {
		r.Helper()
		return r.target(status, text, "add", "dr", "--s3", url, "--key-file", key, "--rate", "100MiB")
	}
	add(1, "connection refused", fmt.Sprintf("http://%s:%d", testcluster.MustReserve(r.T).Host(1), testcluster.BasePort), key)
	add(1, "does not speak TLS", strings.Replace(url, "http", "https", 1), key)
	add(1, "S3", r.cluster.Nodes[0].Admin, key)
	add(1, "secret", url, must.TempFile(r, `{"access_key":"dr-key","secret_key":"wrong-`+targetSecret+`"}`))
	add(1, "access key", url, must.TempFile(r, `{"access_key":"unknown","secret_key":"`+targetSecret+`"}`))
	add(2, "--key-file", strings.Replace(url, "://", "://dr-key:"+targetSecret+"@", 1), key)
	if out := add(0, "plaintext", url, key); out != "arn:objstore:replication::dr:s3\n" {
		r.Errorf("printed %q", out)
	}
}

func (r *rig) addSecretWebhook() {
	hook := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if q.Header.Get("Authorization") != "Bearer "+targetSecret || q.URL.Path != "/hooks/"+targetSecret {
			http.Error(w, "no access to "+q.RequestURI, http.StatusUnauthorized)
		}
	}))
	hook.Config.ErrorLog = log.New(io.Discard, "", 0)
	hook.StartTLS()
	r.Cleanup(hook.Close)
	args := []string{"add", "ingest", "--json", "--webhook-file", must.TempFile(r, hook.URL+"/hooks/"+targetSecret+"\n")}
	r.target(1, "--ca-file", args...)
	args = append(args, "--ca-file", must.TempFile(r, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: hook.Certificate().Raw}))))
	r.target(1, "401", args...)
	r.target(0, `"arn": "arn:objstore:sqs::ingest:webhook"`, append(args, "--key-file", must.TempFile(r, targetSecret+"\n"))...)
}

func (r *rig) checkNATSLogin() {
	broker := testcluster.NewNATS(r.T)
	broker.Start(r.T, broker.JetStream(), `authorization {user: "store", password: "`+targetSecret+`", timeout: 60}`)
	args := []string{"add", "bus", "--nats", broker.URL, "--subject", "typo"}
	r.target(1, "Authorization", args...)
	r.target(1, "stream", append(args, "--key-file", must.TempFile(r, `{"user":"store","password":"`+targetSecret+`"}`))...)
}

// findsNoSecret searches a diagnosis, the logs with their audit events, and the drives.
func (r *rig) findsNoSecret() {
	diagnosis := filepath.Join(r.cluster.Dir, "diagnosis.tar.gz")
	r.objstore("admin", "diagnose", diagnosis, "--no-speedtest")
	audited := false
	r.Check(filepath.WalkDir(r.cluster.Dir, func(path string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) { // the node has removed a folder
			return nil
		}
		if err != nil || !entry.Type().IsRegular() || strings.Contains(path, "ballast") {
			return err
		}
		data, _ := os.ReadFile(path) // the node may have removed it
		if unzipped, err := gzip.NewReader(bytes.NewReader(data)); err == nil {
			data, _ = io.ReadAll(unzipped)
		}
		audited = audited || bytes.Contains(data, []byte("target/ingest"))
		if bytes.Contains(data, []byte(targetSecret)) {
			r.Errorf("%s has the secret", path)
		}
		return nil
	}))
	if !audited {
		r.Error("no log has an audit event for the target")
	}
}
