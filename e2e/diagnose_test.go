package e2e

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"objstore/e2e/internal/diagnosed"
	"objstore/internal/config"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

// diagnosis is a cluster of three nodes with HTTPS, and the secrets that no archive of it may hold.
type diagnosis struct {
	*hosts
	cert    string
	secrets map[string]string // by description
}

func TestDiagnoseWritesAnArchiveWithoutSecretsWhateverIsBroken(t *testing.T) {
	d := startDiagnosis(t)
	root := []string{"AWS_ACCESS_KEY_ID=" + d.AccessKey, "AWS_SECRET_ACCESS_KEY=" + d.SecretKey}
	monitor := d.plantClientSecrets()

	t.Run("healthy", func(t *testing.T) {
		files, version := d.diagnose(t, 0, root), strings.Fields(string(d.run("version")))[1]
		for i := range 3 {
			dir := fmt.Sprintf("nodes/%d-n%d/", i+1, i+1)
			files.Expect(t, dir+"node.json", `"version": "`+regexp.QuoteMeta(version), `"kernel": "\d`, `"memlock_bytes"`, "Max locked memory", `"s3_rdma"`)
			files.Expect(t, dir+"settings.json", fmt.Sprintf(`"OBJ_MAX_REQUESTS",\s+"value": "%d"`, 100+i))
			files.Expect(t, dir+"metrics.txt", fmt.Sprintf(`objstore_\w+{[^}]*"n%d"`, i+1))
			files.Expect(t, dir+"fabric.json", fmt.Sprintf(`"id": %d`, i+1))
		}
		files.Expect(t, "manifest.json", `"missing": \[\]`)
		files.Expect(t, "cluster/traffic.json", `"name": "n3"`)
		files.Expect(t, "cluster/pfc-check.json", `"mode": "cluster"`, "3 hosts answered")
		files.Expect(t, "summary.txt", "n2: OBJ_MAX_REQUESTS=101", `TCP write +6 pairs`, `TCP read +6 pairs`)
	})
	t.Run("a session of a user with the monitor policy", func(t *testing.T) {
		files := d.diagnose(t, 3, monitor)
		files.Expect(t, "summary.txt", "n1, n2, n3: a fresh pfc-check: .*admin:RunPFCCheck", "the speed test: .*admin:RunSpeedtest")
		files.Expect(t, "nodes/3-n3/node.json", `"kernel": "\d`)
	})
	t.Run("a wrong key", func(t *testing.T) {
		files := d.diagnose(t, 4, []string{root[0], "AWS_SECRET_ACCESS_KEY=" + d.secrets["a user's secret key"]})
		files.Expect(t, "summary.txt", "the cluster: .*SignatureDoesNotMatch")
		files.Expect(t, "endpoints/"+strings.NewReplacer("https://", "", ":", "_").Replace(d.all[0].Admin)+"/metrics.txt", "objstore_")
	})
	t.Run("Ctrl-C", func(t *testing.T) { d.interruptDiagnose(t, root) })
	t.Run("a dead node", func(t *testing.T) {
		d.all[0].kill()
		files := d.diagnose(t, 3, root)
		files.Expect(t, "summary.txt", "n1: everything: .*refused", "journalctl", `TCP write +2 pairs`)
		files.Expect(t, "nodes/2-n2/settings.json")
	})
	t.Run("no quorum", func(t *testing.T) {
		d.all[1].kill()
		files := d.diagnose(t, 3, root)
		files.Expect(t, "summary.txt", "CRITICAL: .*no quorum", "n2: everything", "needs two nodes")
		files.Expect(t, "nodes/3-n3/node.json", `"kernel": "\d`)
		files.Expect(t, "nodes/3-n3/fabric.json")
	})
	t.Run("no node", func(t *testing.T) {
		d.all[2].kill()
		files := d.diagnose(t, 4, root)
		files.Expect(t, "summary.txt", "No node answered", d.all[2].Admin+".*refused")
		files.Expect(t, "this-machine/node.json", `"kernel": "\d`)
		files.Expect(t, "this-machine/pfc-check.txt", "device.present")
	})
}

func startDiagnosis(t *testing.T) *diagnosis {
	d := &diagnosis{hosts: newHosts(t), secrets: map[string]string{}}
	pair := testcluster.NewCertificate(t, d.network.Host(1))
	d.cert = pair.File
	key := pair.KeyFile
	t.Setenv("SSL_CERT_FILE", d.cert)
	d.AccessKey, d.SecretKey = "PLANTEDROOTACCESSKEY", "planted/root+secret=key"
	planted := map[string]string{"OBJ_ROOT_ACCESS_KEY": d.AccessKey, "OBJ_ROOT_SECRET_KEY": d.SecretKey, "OBJ_S3_RDMA_DC_KEY": "0x5ec2e7dc0ffee123",
		"UNRELATED_PASSWORD": "planted-in-the-environment"}
	for _, row := range config.Default().Rows() {
		if row.Kind == "secret" && planted[row.Name] == "" {
			t.Fatalf("plant a value for %s", row.Name)
		}
	}
	for name, value := range planted {
		d.env, d.secrets[name] = append(d.env, name+"="+value), strings.TrimPrefix(value, "0x")
	}
	d.env = append(d.env, "OBJ_S3_RDMA=auto", "OBJ_ACCESS_LOG=on", "OBJ_LOG_LEVEL=debug")
	for i, h := range d.all[:3] {
		flags := []string{"--bootstrap-expect", "3"}
		if i > 0 {
			token := d.token()
			flags, d.secrets["the join token of "+h.Name] = []string{"--join", d.all[0].Internode, "--token-file", token}, strings.TrimSpace(string(readLog(token)))
		}
		d.env = append(d.env, fmt.Sprint("OBJ_MAX_REQUESTS=", 100+i))
		d.launch(h, 1, append(flags, "--tls-cert", d.cert, "--tls-key", key)...)
		h.S3, h.Admin = "https://"+d.address(1, 0), "https://"+d.address(1, 1)
		d.port += 10 // the certificate has only one address
		d.await(h.Name+" to join", func() error {
			_, err := os.Stat(filepath.Join(h.Data[0], "endpoints.json"))
			return err
		})
	}
	d.await("a healthy cluster", func() error {
		out, err := d.try("admin", "info", "--dir", d.dir)
		if err == nil && !strings.HasPrefix(string(out), "HEALTHY") {
			err = fmt.Errorf("%s", out)
		}
		return err
	})
	d.secrets["an unused join token"] = strings.TrimSpace(string(readLog(d.token())))
	block, _ := pem.Decode(readLog(key))
	d.secrets["the TLS key"] = string(block.Bytes)
	for _, h := range d.all[:3] {
		var keys struct {
			Key    []byte `json:"key"`
			Seal   []byte `json:"seal_key"`
			Gossip []byte `json:"gossip_key"`
		}
		must.Succeed(t, json.Unmarshal(readLog(filepath.Join(h.Data[0], "node.json")), &keys))
		d.secrets["the key of "+h.Name] = string(keys.Key)
		d.secrets["the seal key"] = string(keys.Seal)
		d.secrets["the gossip key"] = string(keys.Gossip)
	}
	return d
}

// plantClientSecrets stores an object and adds a user. It returns the environment of one of that user's sessions.
func (d *diagnosis) plantClientSecrets() []string {
	t, endpoint := d.t, d.all[0].S3
	d.secrets["an object's name"] = "planted-object-name"
	d.secrets["an object's contents"] = "planted-object-contents"
	d.secrets["a user's name"] = "planted-user"
	user := operator{cluster: d.cluster, t: t}.newKey("user add planted-user --policy monitor")
	d.secrets["a user's access key"], d.secrets["a user's secret key"] = user.AccessKey, user.Secret

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(readLog(d.cert))
	https := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
	client := s3.New(d.sdk(node{S3: endpoint}, 5).Options(), func(o *s3.Options) { o.HTTPClient = https })
	createBucket(t, client, "bucket")
	must.Succeed(t, putObject(t, client, "bucket", "planted-object-name", []byte(strings.Repeat("planted-object-contents", 1000))))
	role, err := sts.New(sts.Options{BaseEndpoint: &endpoint, Region: d.Region, HTTPClient: https,
		Credentials: credentials.NewStaticCredentialsProvider(user.AccessKey, user.Secret, "")}).
		AssumeRole(testwait.Context(t, patience.Limit), &sts.AssumeRoleInput{RoleArn: aws.String("arn:aws:iam::000000000000:role/any"), RoleSessionName: aws.String("test")})
	must.Succeed(t, err)
	c := role.Credentials
	d.secrets["a session's access key"] = *c.AccessKeyId
	d.secrets["a session's secret key"] = *c.SecretAccessKey
	d.secrets["a session token"] = *c.SessionToken
	return []string{"AWS_ACCESS_KEY_ID=" + *c.AccessKeyId, "AWS_SECRET_ACCESS_KEY=" + *c.SecretAccessKey, "AWS_SESSION_TOKEN=" + *c.SessionToken}
}

// command prepares a run in an empty folder. The shell has the nodes' secret settings too.
func (d *diagnosis) command(t *testing.T, key []string) *exec.Cmd {
	endpoints := d.all[0].Admin + "," + d.all[1].Admin + "," + d.all[2].Admin
	cmd := exec.CommandContext(testwait.Context(t, 2*patience.Limit), d.bin, "admin", "diagnose", "--endpoint", endpoints)
	cmd.Dir, cmd.Env = t.TempDir(), slices.Concat(testcluster.Environ(), d.env, key)
	return cmd
}

// diagnose makes an archive, and searches it for the secrets. It tries again if a busy node made the archive less complete.
func (d *diagnosis) diagnose(t *testing.T, status int, key []string) diagnosed.Files {
	t.Helper()
	var path string
	testwait.Await(t, fmt.Sprint("exit status ", status), func() error {
		cmd := d.command(t, key)
		var stderr strings.Builder
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		path = filepath.Join(cmd.Dir, strings.TrimSpace(string(out)))
		if cmd.ProcessState.ExitCode() != status {
			return fmt.Errorf("%v\n%s", err, &stderr) //nolint:errorlint // err may be nil
		}
		return nil
	})
	if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
		t.Fatalf("the archive: %v, %v; want mode 0600", info, err)
	}
	files := diagnosed.Unpack(t, path)
	for what, secret := range d.secrets {
		if len(secret) < 12 {
			t.Fatalf("%s is too short to search for: %q", what, secret)
		}
		for name, content := range files {
			text := strings.NewReplacer("\n", "", `\n`, "").Replace(name + content) // PEM breaks lines
			if slices.ContainsFunc(encodings(secret), func(form string) bool { return strings.Contains(text, form) }) {
				t.Errorf("%s holds %s", name, what)
			}
		}
	}
	return files
}

// encodings returns a secret as text, hex, URL, JSON and base64, the last at each of its three alignments.
func encodings(secret string) []string {
	quoted, _ := json.Marshal(secret)
	digits := hex.EncodeToString([]byte(secret))
	forms := []string{secret, digits, strings.ToUpper(digits), url.QueryEscape(secret), url.PathEscape(secret), strings.Trim(string(quoted), `"`)}
	for skip := range 3 {
		whole := []byte(secret[skip:][:(len(secret)-skip)/3*3])
		forms = append(forms, base64.StdEncoding.EncodeToString(whole), base64.URLEncoding.EncodeToString(whole))
	}
	return forms
}

// interruptDiagnose sends SIGINT while the command waits for a paused node.
func (d *diagnosis) interruptDiagnose(t *testing.T, key []string) {
	paused := d.all[2].server.Process.Cmd.Process
	must.Succeed(t, paused.Signal(syscall.SIGSTOP))
	defer paused.Signal(syscall.SIGCONT) //nolint:errcheck // the next steps need the node
	cmd := d.command(t, key)
	stderr, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	must.Succeed(t, err)
	var said string
	for lines := bufio.NewScanner(stderr); lines.Scan(); said += lines.Text() + "\n" {
		if strings.HasPrefix(lines.Text(), "Asking 3 nodes") {
			if err := cmd.Process.Signal(os.Interrupt); err != nil {
				t.Error(err)
			}
		}
	}
	err = cmd.Wait()
	if left, _ := os.ReadDir(cmd.Dir); cmd.ProcessState.ExitCode() != 1 || len(left) > 0 || !strings.Contains(said, "interrupted") {
		t.Errorf("%v, files %v; want status 1 and no file\n%s", err, left, said)
	}
}
