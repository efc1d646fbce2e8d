package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testwait"
)

// vaultServer is a real Vault with TLS and storage, set up as in docs/operations/encryption.md.
type vaultServer struct {
	t                *testing.T
	binary, dir, url string
	cert             *testcluster.Certificate
	client           *http.Client
	process          *testcluster.Process
	secrets          vaultReply // of sys/init
}

type vaultArgs = map[string]any

type vaultReply struct {
	Keys      []string
	RootToken string `json:"root_token"`
	Auth      struct {
		Token string `json:"client_token"`
	}
}

func startVault(t *testing.T) *vaultServer {
	testenv.RequireE2E(t)
	v := &vaultServer{t: t, binary: testenv.AppTool(t, "vault/bin/vault"), dir: t.TempDir()}
	host := testcluster.MustReserve(t).Host(1)
	address := fmt.Sprint(host, ":", testcluster.BasePort)
	v.cert, v.url = testcluster.NewCertificate(t, host), "https://"+address+"/v1/"
	v.client = &http.Client{Timeout: patience.Limit, Transport: v.cert.Transport()}
	must.WriteFile(t, v.dir+"/vault.hcl", fmt.Sprintf(`disable_mlock = true
storage "file" { path = "data" }
listener "tcp" { address = %q, tls_cert_file = %q, tls_key_file = %q }`, address, v.cert.File, v.cert.KeyFile))
	v.start()
	v.secrets = v.write("sys/init", vaultArgs{"secret_shares": 1, "secret_threshold": 1})
	v.unseal()
	v.write("sys/mounts/objstore", vaultArgs{"type": "transit"})
	v.write("objstore/keys/default", nil)
	v.setPolicy("")
	v.issueToken()
	return v
}

// start leaves Vault sealed.
func (v *vaultServer) start() {
	cmd := exec.Command(v.binary, "server", "-config", "vault.hcl")
	cmd.Dir, cmd.Env = v.dir, []string{"HOME=" + v.dir, "DBUS_SESSION_BUS_ADDRESS=disabled:"} // or it starts a bus daemon
	var err error
	v.process, err = testcluster.StartProcess(cmd, v.dir+"/log")
	must.Succeed(v.t, err)
	v.t.Cleanup(v.process.Kill)
	testwait.Await(v.t, "Vault to listen", func() error {
		must.Succeed(v.t, v.process.Err())
		_, err := v.call(http.MethodGet, "sys/seal-status", nil)
		return err
	})
}

func (v *vaultServer) unseal() { v.write("sys/unseal", vaultArgs{"key": v.secrets.Keys[0]}) }

// setPolicy gives the nodes the manual's policy, and more rules.
func (v *vaultServer) setPolicy(more string) {
	documented := regexp.MustCompile("```hcl([^`]+)").FindSubmatch(readLog("../docs/operations/encryption.md"))[1]
	v.write("sys/policies/acl/nodes", vaultArgs{"policy": string(documented) + more})
}

func (v *vaultServer) issueToken() {
	v.writeToken(v.dir+"/token", vaultArgs{"policies": []string{"nodes"}})
}

// writeToken replaces a token file, as Vault Agent does.
func (v *vaultServer) writeToken(path string, args vaultArgs) {
	must.WriteFile(v.t, path+".new", v.write("auth/token/create", args).Auth.Token)
	must.Succeed(v.t, os.Rename(path+".new", path))
}

// recreate destroys a key, and creates another of that name.
func (v *vaultServer) recreate(name string) {
	v.write("objstore/keys/"+name+"/config", vaultArgs{"deletion_allowed": true})
	_, err := v.call(http.MethodDelete, "objstore/keys/"+name, nil)
	must.Succeed(v.t, err)
	v.write("objstore/keys/"+name, nil)
}

func (v *vaultServer) token() string { return string(readLog(v.dir + "/token")) }

func (v *vaultServer) settings() []string {
	return []string{"OBJ_KMS_VAULT_URL=" + v.url + "objstore", "OBJ_KMS_VAULT_TOKEN_FILE=" + v.dir + "/token",
		"OBJ_KMS_VAULT_CA_FILE=" + v.cert.File, "OBJ_KMS_CACHE_TIME=1s"}
}

func (v *vaultServer) write(path string, args vaultArgs) vaultReply {
	v.t.Helper()
	reply, err := v.call(http.MethodPost, path, args)
	must.Succeed(v.t, err)
	return reply
}

func (v *vaultServer) call(method, path string, args vaultArgs) (reply vaultReply, _ error) {
	body, err := json.Marshal(args)
	must.Succeed(v.t, err)
	request, err := http.NewRequestWithContext(v.t.Context(), method, v.url+path, bytes.NewReader(body))
	must.Succeed(v.t, err)
	request.Header.Set("X-Vault-Token", v.secrets.RootToken)
	response, err := v.client.Do(request)
	if err != nil {
		return reply, err
	}
	defer response.Body.Close()
	switch body, err = io.ReadAll(response.Body); {
	case err != nil || response.StatusCode == http.StatusNoContent:
		return reply, err
	case response.StatusCode != http.StatusOK:
		return reply, fmt.Errorf("%s: %s: %s", path, response.Status, body)
	}
	return reply, json.Unmarshal(body, &reply)
}
